//! Masters that hang or are gone.

mod hung;
mod killed;
