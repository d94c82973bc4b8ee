//! Ending a service.

mod drain;
mod immediate;
