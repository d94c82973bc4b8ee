//! How a holder learns that its lock ends.

mod deleted;
mod expiring;
