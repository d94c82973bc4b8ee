//! Semaphores.

mod one_of;
mod resizing;
mod some_of;
