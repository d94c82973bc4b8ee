//! Semaphores.

mod large;
mod several_at_once;
mod single;
