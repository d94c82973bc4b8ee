//! Semaphores.

mod one_of;
mod some_of;
