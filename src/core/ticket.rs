//! Whether a ticket may be resumed although masters have restarted since it was written (S26).
//!
//! Say a ticket is on masters A, B and C. It is resumed on A and B, and C misses that. Then B crashes, and comes back with a snapshot
//! that has the ticket. B and C are a quorum, and only A shows that the ticket is used. So a master that has restarted may add its
//! vote, but does not prove anything.
//!
//! If A comes back with an old snapshot too, nothing is left of the resume. That looks exactly like a clean restart, so it is accepted.

use super::Quorum;

/// What a resumer knows of the masters that have a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TicketCopies {
    /// To how many masters the ticket was sent.
    pub written: usize,
    /// How many have it now.
    pub found: usize,
    /// How many of those have neither restarted nor failed over since they got it.
    pub intact: usize,
}

impl TicketCopies {
    /// Whether the ticket counts as unused: too few other masters ever had it to make a quorum, or all still have it.
    pub const fn allow_resume(self, quorum: Quorum) -> bool {
        !quorum.is_met_by(self.written.saturating_sub(self.intact)) || self.found >= self.written
    }
}
