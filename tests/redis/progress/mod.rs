//! The progress rules (P1 to P4) with default settings: a working quorum is enough.

mod outages;
mod ties;
