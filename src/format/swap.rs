//! The command that hands a lock over, in either direction, or adds a run's result to its marker.

use std::time::Duration;

use uuid::{Builder, Uuid, Version};

use super::origin::{RunResult, with_result};
use super::token::Token;
use crate::core::Ttl;
use crate::runtime::random;

/// The largest TTL that an id can encode, 34 years. It also stands for all longer TTLs.
const MAX_TTL_MILLIS: u64 = (1 << 40) - 1;

/// A ticket's UUID. A version 8 UUID starts with the ticket's TTL (40 bits of milliseconds) and the
/// number of masters that were sent the ticket (8 bits), and has 74 random bits. A version 4 UUID
/// is a valid id too, and states neither.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TicketId(pub(crate) Uuid);

impl TicketId {
    /// An id that encodes neither a TTL nor a number of copies.
    pub(crate) fn random() -> Self {
        Self(Builder::from_random_bytes(random::id_bytes()).into_uuid())
    }

    /// The id of a ticket that is sent to this many masters.
    pub(crate) fn new(ttl: Ttl, copies: usize) -> Self {
        let mut bytes = random::id_bytes();
        let head = (ttl.as_millis().min(MAX_TTL_MILLIS) << 8) | copies as u64;
        bytes[..6].copy_from_slice(&head.to_be_bytes()[2..]);
        Self(Builder::from_custom_bytes(bytes).into_uuid())
    }

    /// Decodes the arguments of [`new`](Self::new), or returns `None` for a version 4 id. A TTL
    /// that was too large to encode is returned as the maximum.
    pub(crate) fn ttl_and_copies(self) -> Option<(Ttl, usize)> {
        let head = self.0.as_u64_pair().0 >> 16;
        let ttl = match head >> 8 {
            MAX_TTL_MILLIS => Ttl::MAX,
            millis => Ttl::new(Duration::from_millis(millis)).ok()?,
        };
        (self.0.get_version() == Some(Version::Custom)).then_some((ttl, usize::from(head as u8)))
    }

    /// The value of the lock while it is detached.
    pub(crate) fn value(self) -> String {
        format!("{}{}", self.0.simple(), super::value::TICKET_SUFFIX)
    }

    /// The ticket's [`value`](Self::value) as a token, for commands that compare it with the key.
    pub(crate) fn token(self) -> Token {
        Token::stored(&self.value(), false)
    }
}

/// Exchanges the token of a command and another value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Swap {
    /// Replaces the token with the ticket. This grants no lease, so masters in quarantine take
    /// part.
    Detach(TicketId),
    /// Replaces the ticket with the token, and applies the minimum hold, if any. A separate round
    /// for the hold could fail after the ticket is spent.
    Resume(TicketId, Option<Ttl>),
    /// Adds the result of a run to its committed marker, which is the command's token.
    Finish(RunResult),
}

impl Swap {
    /// The value that the lock must have, and the value that it gets.
    pub(crate) fn values(self, token: &Token) -> (String, String) {
        let token = token.as_str().to_owned();
        match self {
            Self::Detach(ticket) => (token, ticket.value()),
            Self::Resume(ticket, _) => (ticket.value(), token),
            Self::Finish(result) => {
                let finished = with_result(&token, Some(result));
                (token, finished)
            }
        }
    }

    /// How long the key lives after a swap with this TTL.
    pub(crate) fn life(self, ttl: Ttl) -> Ttl {
        match self {
            Self::Resume(_, Some(min_hold)) => ttl.max(min_hold),
            _ => ttl,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::value::Value;

    #[test]
    fn an_id_keeps_its_numbers_and_is_a_value_of_this_library() {
        let millis = |millis| Ttl::new(Duration::from_millis(millis)).unwrap();
        for (ttl, read, copies) in [
            (millis(1), millis(1), 1),
            (millis(MAX_TTL_MILLIS - 1), millis(MAX_TTL_MILLIS - 1), 64),
            (millis(MAX_TTL_MILLIS + 1), Ttl::MAX, 2),
        ] {
            let id = TicketId::new(ttl, copies);
            assert_eq!(id.ttl_and_copies(), Some((read, copies)));
            assert!(!Value::is_foreign(&id.value()));
            assert_ne!(id, TicketId::new(ttl, copies));
        }
        assert_eq!(TicketId::random().ttl_and_copies(), None);
    }
}
