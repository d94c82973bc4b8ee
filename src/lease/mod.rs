//! A held lock, from its grant to its end. Start with [`LeaseState`] in `state.rs`, which the
//! guard, its handles and the [monitor] share. A *lease* is the time in which the holder may rely
//! on the lock.
//!
//! **Who ends a lease.** Only [`LeaseState::end`] does, and its first caller decides the reason.
//! The callers are:
//!
//! - the owner, by a release, by dropping the guard, or by `detach`;
//! - whoever finds that the deadline has come, in [`LeaseState::expire_if_due`]: a waiting holder,
//!   the monitor, or any call that asks whether the lock is lost. An extension that comes too late
//!   and the metrics thread end an expired lease too;
//! - an extension (`extend.rs`) or a check (`monitor/check.rs`) that finds the key gone from too
//!   many masters.
//!
//! **Who wakes the holder.** `end` wakes every waiting holder. A waiting holder also has a timer of
//! its own (`deadline.rs`), so it stops at the deadline even if the library's thread is stuck.
//!
//! **When the memory is freed.** When the last `Arc<LeaseState>` is dropped. The guard and its
//! handles have one each. The library has the following, and `end` gets rid of them all:
//!
//! | reference | goes away because `end` |
//! |---|---|
//! | the monitor's timer, and its entry among the watched keys | stops the `MonitorSchedule` |
//! | the timer for the warning about a long hold | ends the `HoldTelemetry` |
//! | tasks: a running monitor, a count of late replies, the wait behind a `lost_token` | wakes them, or they see the end after their current round |
//!
//! A release keeps one more reference until the masters have replied or timed out.
//!
//! | file | job |
//! |---|---|
//! | `state.rs` | the deadline, and the end of the lease |
//! | `deadline.rs` | waiting for the deadline or the loss |
//! | `loss.rs` | the reasons for a loss, and its warning |
//! | `extend.rs`, `stale.rs` | one round that extends or repairs the lock |
//! | `extension_log.rs` | why extensions have failed |
//! | `limits.rs` | how long automatic extension may go on |
//! | `reserve.rs`, `min_hold.rs` | extensions that the holder asks for |
//! | `monitor/` | the background work for a held lock, and when it runs |
//! | `telemetry.rs` | logs and metrics |
//! | `target.rs` | what a request locks, before there is a lease |

pub(crate) mod deadline;
mod extend;
mod extension_log;
mod limits;
mod loss;
mod min_hold;
pub(crate) mod monitor;
mod reserve;
mod stale;
mod state;
pub(crate) mod target;
pub(crate) mod telemetry;

pub(crate) use self::extend::{extend, repair};
pub use self::extension_log::ExtensionFaults;
pub use self::loss::LossReason;
pub(crate) use self::min_hold::lengthen_to_min_hold;
pub(crate) use self::reserve::reserve;
pub(crate) use self::state::LeaseState;
