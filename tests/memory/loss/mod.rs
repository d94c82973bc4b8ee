//! How a holder learns that its lock ends.

mod expiring;
mod signal;
