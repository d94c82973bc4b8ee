//! A ticket and its text: `rq1.<resource in hex>.<id>.<fencing token>.<permit>.<checksum>`.
//!
//! The fencing token and the permit number are empty if the lock has none. The checksum is the
//! 64-bit FNV-1a hash of the text before the last dot, in 16 hex digits.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

use crate::error::as_text;
use crate::format::swap::TicketId;

/// The right to [resume](crate::Redlock::resume) a [detached](crate::Guard::detach) lock, once.
///
/// `to_string` gives a text of lower-case letters, digits and dots, and `parse` turns the text back
/// into a ticket. A checksum detects damage to the text. The text is not signed, so don't accept
/// tickets from clients that you don't trust.
#[derive(Clone, PartialEq, Eq)]
#[must_use = "the lock stays taken until the ticket is resumed or expires"]
pub struct Ticket {
    pub(super) resource: Vec<u8>,
    pub(super) id: TicketId,
    /// The lock's fencing token, if the lock is fenced.
    pub(super) fence: Option<u64>,
    /// The permit's number, if the lock is a permit of a semaphore.
    pub(super) permit: Option<u16>,
}

/// The text is not a [`Ticket`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "the ticket is damaged, or of an unknown version; pass on the whole text that `detach` gave"
)]
#[non_exhaustive]
pub struct InvalidTicket;

impl Ticket {
    /// The name of the locked resource, without the key prefix. For a permit, this is the name of
    /// the permit's own lock, such as `{gpu}:permit:0`.
    pub fn resource(&self) -> &[u8] {
        &self.resource
    }

    /// Parses the fields of a ticket's text, without checking the version or the checksum.
    fn parse_unchecked(text: &str) -> Option<Self> {
        let mut fields = text.split('.').skip(1);
        let hex_byte = |digits| u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
        Some(Self {
            resource: fields
                .next()?
                .as_bytes()
                .chunks(2)
                .map(hex_byte)
                .collect::<Option<_>>()?,
            id: TicketId(uuid::Uuid::try_parse(fields.next()?).ok()?),
            fence: fields.next()?.parse().ok(),
            permit: fields.next()?.parse().ok(),
        })
    }
}

impl FromStr for Ticket {
    type Err = InvalidTicket;

    /// White space around the text is ignored.
    fn from_str(text: &str) -> Result<Self, InvalidTicket> {
        let text = text.trim();
        // Printing the parsed ticket and comparing the two texts checks the version, the form of
        // each field, and the checksum.
        let ticket = Self::parse_unchecked(text).filter(|ticket| ticket.to_string() == text);
        ticket.ok_or(InvalidTicket)
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let resource: String = self
            .resource
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        let fence = self.fence.map(|n| n.to_string()).unwrap_or_default();
        let permit = self.permit.map(|n| n.to_string()).unwrap_or_default();
        let body = format!("rq1.{resource}.{}.{fence}.{permit}", self.id.0.simple());
        write!(f, "{body}.{:016x}", crate::core::fnv1a(body.as_bytes()))
    }
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ticket")
            .field("resource", &as_text(&self.resource))
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;

    fn tickets() -> impl Strategy<Value = Ticket> {
        let fields = any::<(Vec<u8>, u128, Option<u64>, Option<u16>)>();
        fields.prop_map(|(resource, id, fence, permit)| Ticket {
            resource,
            id: TicketId(uuid::Uuid::from_u128(id)),
            fence,
            permit,
        })
    }

    proptest! {
        #[test]
        fn a_ticket_is_read_as_it_was_written(ticket in tickets(), space in r"\s{0,2}") {
            let text = format!("{space}{ticket}{space}");
            prop_assert_eq!(text.parse(), Ok(ticket));
        }

        #[test]
        fn a_ticket_that_is_cut_off_or_changed_is_refused(
            ticket in tickets(),
            place: Index,
            damage in "[0-9a-fA-F.+é]{0,2}",
        ) {
            let mut text = ticket.to_string();
            let place = place.index(text.len());
            prop_assert_eq!(text[..place].parse::<Ticket>(), Err(InvalidTicket));
            prop_assume!(text[place..=place] != damage);
            text.replace_range(place..=place, &damage);
            prop_assert_eq!(text.parse::<Ticket>(), Err(InvalidTicket));
        }
    }
}
