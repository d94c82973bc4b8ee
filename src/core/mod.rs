//! The names of a lock's helper keys, and the errors of invalid settings.

// The rest of this module is private: the library's decisions, without I/O, clock or randomness.
// The code is given the time, the replies and the random numbers, and returns a decision. The suites
// `core_laws` and `model` compile this folder themselves, so it can use nothing else of the library.
//
// Labels such as S13 refer to the numbered rules of the manual's specification.
//
// | noun | what it is |
// |---|---|
// | `Moment` | a point in time on the lease clock |
// | `Ttl` | a time to live as Redis accepts it: whole milliseconds |
// | `Drift` | the allowance for clocks that run at different rates |
// | `Terms`, `Lease` | the TTL and drift that a round asks for, and the time until which the lock may be relied on |
// | `Quorum` | the number of masters, and how many must agree |
// | `MasterSet` | a set of masters |
// | `Vote`, `Tally` | what one master says in a round, and what all have said |
// | `Round` | one operation that is sent to all masters, from the first vote to the verdict |
// | `AcquireRound`, `ExtendRound`, `ReleaseRound` | the three operations of the algorithm |
// | `FenceRound` | the second part of a fenced acquisition |
// | `helper_key()`, `is_helper_key` | the reserved keys beside a lock, such as the fencing counter |
// | `Backoff` | the random delay between two attempts |
// | `lead()` | which master decides ties for a key |
// | `Renewal` | when an auto-extended lease is extended |
// | `Quarantine`, `Age` | for how long a master that has just started can't vote |
// | `LimitedPause` | when a client with `max_pause` lets a master vote before the quarantine ends |
// | `History`, `Term`, `Identity` | which server answers for a master, since when, and for how long the previous server may still grant locks |
// | `Replication`, `Switchover` | whether a new primary has provably lost nothing, and continues the term of the old primary |
// | `Contact` | whether a sentinel would have heard of a failover |
// | `Grant`, `Takeover` | whether a holder keeps the vote of a master that restarted |
// | `ExtendStep`, `ExtendReply` | what an extension sends to one master, and how the reply counts as a vote |
// | `streak::Offer` | whether the next task of a process may take over a lease |
// | `TicketCopies` | whether a lock that was handed over may be resumed after masters have restarted |

mod backoff;
#[cfg(redquorum_break)]
pub(crate) mod broken;
mod contact;
mod drift;
mod helper_key;
mod history;
mod lead;
mod lease;
mod limited_pause;
mod master_set;
mod quarantine;
mod quorum;
pub(crate) mod record;
mod renewal;
mod round;
pub(crate) mod server_clock;
pub(crate) mod streak;
mod switchover;
mod tally;
mod ticket;
mod time;

pub use backoff::InvalidBackoff;
pub use drift::InvalidDrift;
pub use helper_key::{helper_key, is_helper_key};
pub use lease::InvalidTerms;
pub use quorum::InvalidQuorum;
pub use tally::Vote;
pub use time::InvalidTtl;

pub(crate) use backoff::Backoff;
pub(crate) use contact::Contact;
pub(crate) use drift::Drift;
pub(crate) use helper_key::hash_tag;
pub(crate) use history::{History, Overlaps, Sighting, Term};
pub(crate) use lead::{fnv1a, lead};
pub(crate) use lease::{Lease, Terms};
pub(crate) use limited_pause::LimitedPause;
pub(crate) use master_set::MasterSet;
pub(crate) use quarantine::{Age, Identity, Quarantine};
pub(crate) use quorum::Quorum;
pub(crate) use record::{ExtendReply, Grant, Takeover};
pub(crate) use renewal::Renewal;
pub(crate) use round::{
    AcquireRound, AcquireVerdict, ExtendRound, ExtendVerdict, FenceRound, LeaseLoss, Operation,
    Refusal, ReleaseRound, ReleaseVerdict, Round, TieReply,
};
pub(crate) use switchover::{Replication, Switchover};
pub(crate) use tally::Tally;
pub(crate) use ticket::TicketCopies;
pub(crate) use time::{Moment, Ttl};
