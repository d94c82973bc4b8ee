//! The command that hands a lock over, in either direction.

use super::token::Token;
use crate::runtime::random;

/// The random part of a ticket: a UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TicketId(pub(crate) uuid::Uuid);

impl TicketId {
    pub(crate) fn fresh() -> Self {
        Self(uuid::Builder::from_random_bytes(random::identity()).into_uuid())
    }

    /// The value of the lock while it is detached.
    pub(crate) fn value(self) -> String {
        format!("{}{}", self.0.simple(), super::value::TICKET)
    }
}

/// Exchanges the token of a command and the value of a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Swap {
    /// It grants no lease, so a master in quarantine takes part.
    Detach(TicketId),
    Resume(TicketId),
}

impl Swap {
    /// The value that the lock must have, and the value that it gets.
    pub(crate) fn values(self, token: &Token) -> (String, String) {
        let token = token.as_str().to_owned();
        match self {
            Self::Detach(ticket) => (token, ticket.value()),
            Self::Resume(ticket) => (ticket.value(), token),
        }
    }
}
