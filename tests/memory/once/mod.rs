//! Jobs that must not repeat.

mod deprecated_once_per;
mod runs;
