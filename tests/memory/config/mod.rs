//! Settings and URLs.

mod settings;
mod urls;
