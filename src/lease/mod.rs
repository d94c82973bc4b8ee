//! A held lock, from its grant to its end. A *lease* is the time in which the holder may rely on
//! the lock. Start with [`LeaseState`] in `state.rs`. The guard, each `LeaseHandle` and the
//! [monitor], which does the lock's background work, share that state. Tags such as S11 and P3 name
//! rules in `docs/specification.md`.
//!
//! **Who ends a lease.** Normally the owner does, by a release, by dropping the guard, or by
//! `detach`. Every end goes through [`LeaseState::end`], whose first caller decides the reason that
//! the holder sees. A lost lock is ended by:
//!
//! - `expire_if_due`, once the deadline is at most 5 ms away. A waiting holder, the monitor, `loss`
//!   and `beat` call it;
//! - an extension or repair (`extend.rs`) that finds the lease expired, or the key gone from too
//!   many masters. In both cases it also deletes the key from the masters that still have it;
//! - a check (`monitor/check.rs`) that finds the key gone from too many masters. It also deletes
//!   the remaining keys;
//! - the metrics thread, if it finds that the deadline has passed.
//!
//! If nobody looks at an expired lease, the lease is invalid all the same, and `end` runs when the
//! guard is released or dropped.
//!
//! In a forked child, the parent's leases count as expired, and `end` must not run. `end` does not
//! check for a fork. The callers in `api/` do, and so do `detach`, `loss` and
//! `release_in_background`.
//!
//! **Who wakes the holder.** A holder *waits* in `lost`, `expiring` or `reserve`. `end` wakes every
//! waiting holder, and cancels the `lost_token`. `renew` wakes them too, if an extension has
//! shortened the lease or `reserve` waits for the extension. A waiting holder also has its own
//! timer for the deadline (`deadline.rs`), in case the library's background thread is stuck.
//!
//! **When the memory is freed.** When the last `Arc<LeaseState>` is dropped. The guard, its handles
//! and the futures of `lost` and `expiring` have one each. The code in `api/` that runs a
//! *section*, the user's code under a lock, holds references too. The background work has these:
//!
//! | reference | is dropped |
//! |---|---|
//! | the monitor's timer, and its entry among the watched keys | by `end`, which stops the `MonitorSchedule` |
//! | the timer for the warning about a long hold | by `end`, which ends the `HoldTelemetry` |
//! | the task that waits for the deadline on behalf of a `lost_token` | when the lease has ended |
//! | a task that counts late replies | when it is done, at the latest when `end` wakes it |
//! | the task of a running monitor | after its current round, or its wait for a slot |
//! | a release | when the masters have replied or timed out |
//!
//! The metrics thread has only a weak reference, except while it reads the lock's age or ends an
//! expired lease.
//!
//! | file | job |
//! |---|---|
//! | `state.rs` | the deadline, and the end of the lease |
//! | `deadline.rs` | waiting for the deadline or the loss |
//! | `loss.rs` | the reasons for a loss, and its warning |
//! | `extend.rs` | one round that extends the lock, or puts missing keys back |
//! | `stale.rs` | deleting a former holder's keys that block such a round |
//! | `extension_log.rs` | why extensions have failed |
//! | `limits.rs` | how long automatic extension may go on |
//! | `reserve.rs` | an extension that the holder asks for |
//! | `min_hold.rs` | a longer life for the key of a new lock, which moves no deadline |
//! | `streak.rs` | passing a lease to the next task of the process |
//! | `dormant.rs` | keeping a lock that is left to expire in little memory |
//! | `monitor/` | the background work for a held lock, and when it runs |
//! | `telemetry.rs` | logs and metrics |
//! | `target.rs` | what a request locks, and the lease that its attempt wins |

pub(crate) mod deadline;
mod dormant;
mod extend;
mod extension_log;
mod limits;
mod loss;
mod min_hold;
pub(crate) mod monitor;
mod reserve;
mod stale;
mod state;
mod streak;
pub(crate) mod target;
pub(crate) mod telemetry;

pub(crate) use self::dormant::Dormant;
pub(crate) use self::extend::{extend, repair};
pub use self::extension_log::ExtensionFaults;
pub use self::loss::LossReason;
pub(crate) use self::min_hold::lengthen_to_min_hold;
pub(crate) use self::reserve::{reserve, restore_min_validity};
pub(crate) use self::state::LeaseState;
