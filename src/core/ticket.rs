//! Whether a ticket may be resumed although masters have restarted since it was written (S26).
//!
//! Say a ticket is on masters A, B and C. It is resumed on A and B, and C misses that. Then B
//! crashes, and comes back with a snapshot that has the ticket. B and C are a quorum, and only A
//! shows that the ticket is used. So a master that has restarted may add its vote, but does not
//! prove anything.
//!
//! If A comes back with an old snapshot too, nothing is left of the resume. That looks exactly like
//! a clean restart, so it is accepted.

use super::Quorum;

/// What a client that resumes a ticket knows of the ticket's copies on the masters. A *ticket* is
/// the value that stands for a lock while the lock is handed to another process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TicketCopies {
    /// To how many masters the ticket was sent.
    pub(crate) written: usize,
    /// How many masters have the ticket now.
    pub(crate) found: usize,
    /// How many masters have the ticket, and have neither restarted nor failed over since they got
    /// the ticket.
    pub(crate) intact: usize,
}

impl TicketCopies {
    /// Whether the ticket counts as unused. An earlier resume would have removed the ticket from a
    /// quorum. So the ticket is unused if the copies that are not intact are too few for a quorum.
    /// The ticket is also accepted if every copy still exists.
    pub(crate) const fn allow_resume(self, quorum: Quorum) -> bool {
        !quorum.is_met_by(self.written.saturating_sub(self.intact)) || self.found >= self.written
    }
}
