//! Masters that may have lost locks.

mod max_pause;
mod reclaim;
mod restarts;
