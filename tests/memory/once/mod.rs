//! Jobs that must not repeat.

mod deprecated;
mod runs;
