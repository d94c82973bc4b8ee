//! Masters that hang or are gone.

mod down_masters;
mod hung_masters;
