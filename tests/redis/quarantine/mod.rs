//! Masters that may have lost locks.

mod identity;
mod margin;
mod reclaim;
mod replaced;
mod restarts;
