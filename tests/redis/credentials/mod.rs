//! Passwords and tokens.

mod rotation;
mod secrets;
