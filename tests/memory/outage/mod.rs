//! Masters that hang or are gone.

mod silent;
