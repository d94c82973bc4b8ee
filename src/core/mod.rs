//! The library's decisions, without I/O, clock or randomness.
//!
//! Everything here is given the time, the replies and the random numbers, and returns a decision.
//! So it can be tested exactly, and explored by a model checker. Most users never need it; it is
//! public so that models can drive the code that decides.
//!
//! | noun | what it is |
//! |---|---|
//! | [`Moment`] | a point in time on the lease clock |
//! | [`Ttl`] | a time to live as Redis takes it: whole milliseconds |
//! | [`Drift`] | the allowance for clocks that run at different rates |
//! | [`Terms`], [`Lease`] | what a round asks for, and until when it may be relied on |
//! | [`Quorum`] | how many of how many masters decide |
//! | [`MasterSet`] | some of the masters |
//! | [`Vote`], [`Tally`] | what one master says in a round, and what all have said |
//! | [`Round`] | one operation that all masters are asked for, from the first vote to the verdict |
//! | [`AcquireRound`], [`ExtendRound`], [`ReleaseRound`] | the three operations of the algorithm |
//! | [`FenceRound`] | the second part of a fenced acquisition |
//! | [`helper_key`], [`is_helper_key`] | the key of something that belongs to a lock, which no lock has |
//! | [`Backoff`] | the pause between two rounds |
//! | [`lead`] | which master decides ties for a key and has its queue |
//! | [`Renewal`] | when a lease that is kept is extended |
//! | [`Quarantine`], [`Age`] | for how long a master that came up has no vote |
//! | [`LimitedPause`] | when a client with `max_pause` lets it vote before that |
//! | [`History`], [`Term`], [`Identity`] | which server answers for a master, since when, and for how long its predecessor may go on |
//! | [`Replication`], [`Switchover`] | whether a new primary has provably lost nothing, and continues the term of the old one |
//! | [`Contact`] | whether a sentinel would have heard of a failover |
//! | [`Grant`], [`Takeover`] | whether a holder keeps the vote of a master that restarted |
//! | [`ExtendStep`], [`ExtendReply`] | what an extension sends to one master, and what its reply counts for |
//! | [`TicketCopies`] | whether a ticket may be resumed after restarts |
//!
//! The algorithm is that of
//! <https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/>.

mod backoff;
#[cfg(redquorum_break)]
pub(crate) mod broken;
mod contact;
mod deprecated;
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
mod server_clock;
mod switchover;
mod tally;
mod ticket;
mod time;

pub use backoff::{Backoff, InvalidBackoff};
pub use contact::Contact;
#[allow(deprecated)]
pub use deprecated::{Evidence, Spread, Tenure};
pub use drift::{Drift, InvalidDrift};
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
