//! Masters that hang, stall or are gone, under a load that needs a whole CPU (P1, P2).

mod held_locks;
pub(super) mod short_stalls;
