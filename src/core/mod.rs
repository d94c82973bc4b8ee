//! The library's decisions, without I/O, clock or randomness.
//!
//! The code in this module is given the time, the replies and the random numbers, and returns a
//! decision. So the code can be tested exactly, and explored by a model checker. Most users never
//! need this module. It is public so that models can run the same decisions as the library.
//!
//! Labels such as S13 refer to the numbered rules of the manual's specification.
//!
//! | noun | what it is |
//! |---|---|
//! | [`Moment`] | a point in time on the lease clock |
//! | [`Ttl`] | a time to live as Redis accepts it: whole milliseconds |
//! | [`Drift`] | the allowance for clocks that run at different rates |
//! | [`Terms`], [`Lease`] | the TTL and drift that a round asks for, and the time until which the lock may be relied on |
//! | [`Quorum`] | the number of masters, and how many must agree |
//! | [`MasterSet`] | a set of masters |
//! | [`Vote`], [`Tally`] | what one master says in a round, and what all have said |
//! | [`Round`] | one operation that is sent to all masters, from the first vote to the verdict |
//! | [`AcquireRound`], [`ExtendRound`], [`ReleaseRound`] | the three operations of the algorithm |
//! | [`FenceRound`] | the second part of a fenced acquisition |
//! | [`helper_key()`], [`is_helper_key`] | the reserved keys beside a lock, such as the fencing counter |
//! | [`Backoff`] | the random delay between two attempts |
//! | [`lead()`] | which master decides ties for a key |
//! | [`Renewal`] | when an auto-extended lease is extended |
//! | [`Quarantine`], [`Age`] | for how long a master that has just started can't vote |
//! | [`LimitedPause`] | when a client with `max_pause` lets a master vote before the quarantine ends |
//! | [`History`], [`Term`], [`Identity`] | which server answers for a master, since when, and for how long the previous server may still grant locks |
//! | [`Replication`], [`Switchover`] | whether a new primary has provably lost nothing, and continues the term of the old primary |
//! | [`Contact`] | whether a sentinel would have heard of a failover |
//! | [`Grant`], [`Takeover`] | whether a holder keeps the vote of a master that restarted |
//! | [`ExtendStep`], [`ExtendReply`] | what an extension sends to one master, and how the reply counts as a vote |
//! | [`TicketCopies`] | whether a lock that was handed over may be resumed after masters have restarted |
//!
//! The algorithm is described at
//! <https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/>.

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
#[doc(hidden)]
pub mod record;
mod renewal;
mod round;
pub(crate) mod server_clock;
mod switchover;
mod tally;
mod ticket;
mod time;

pub use backoff::{Backoff, InvalidBackoff};
pub use contact::Contact;
pub use drift::{Drift, InvalidDrift};
#[cfg(feature = "redis")]
pub(crate) use helper_key::hash_tag;
pub use helper_key::{helper_key, is_helper_key};
pub use history::{History, Overlaps, Sighting, Term};
#[cfg(feature = "redis")]
pub(crate) use lead::fnv1a;
pub use lead::lead;
pub use lease::{InvalidTerms, Lease, Terms};
pub use limited_pause::LimitedPause;
pub use master_set::MasterSet;
pub use quarantine::{Age, Identity, Quarantine};
pub use quorum::{InvalidQuorum, Quorum};
#[doc(inline)]
pub use record::{ExtendReply, ExtendStep, Grant, Takeover};
pub use renewal::Renewal;
#[doc(hidden)]
pub use round::TieReply;
pub use round::{
    Acquire, AcquireRound, AcquireVerdict, Extend, ExtendRound, ExtendVerdict, Fence, FenceRound,
    LeaseLoss, Operation, Refusal, Release, ReleaseRound, ReleaseVerdict, Round,
};
pub use switchover::{Replication, Switchover};
pub use tally::{Tally, Vote};
pub use ticket::TicketCopies;
pub use time::{InvalidTtl, Moment, Ttl};
