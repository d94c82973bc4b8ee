//! Masters that may have lost locks.

mod max_pause;
mod messages;
mod reclaim;
mod restarts;
