//! Extending a held lock.

mod late;
mod leases;
