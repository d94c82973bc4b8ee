//! The history of a run, and the checks of safety and progress that read it.
//!
//! - Safety, throughout: exclusion, keys that last as long as their lease, the quarantine, fencing
//!   tokens, permit counts, minimum holds and unique tokens (`leases.rs`). No command follows its
//!   release (`late_writes.rs`), no section runs past its lease, and nothing panics.
//! - The results and durations of calls (`workload/worker/`), jobs (`once.rs`), tickets
//!   (`tickets.rs`), drains (`drain.rs`) and reserved times (`reserved.rs`).
//! - Progress, throughout (`progress/`).
//! - After the faults, every client reconnects and gets every lock, and no key is left.
//! - At the end, every client drops its tasks, guards, handles and `Redlock`. No lease, task or
//!   connection is then left in its process (`leaks.rs`).

pub(crate) mod coverage;
pub(crate) mod drain;
pub(crate) mod failover;
pub(crate) mod late_writes;
pub(crate) mod leaks;
pub(crate) mod leases;
mod loss;
pub(crate) mod observer;
pub(crate) mod once;
pub(crate) mod progress;
pub(crate) mod reserved;
pub(crate) mod tickets;
