//! The features of `docs/jobs.md` and `docs/guide.md`.

use std::time::Duration;

use redquorum::Builder;

use crate::support;

/// A limit that only a failing test reaches.
pub const PATIENCE: Duration = Duration::from_secs(20);
pub const MINUTE: Duration = Duration::from_secs(60);

pub fn builder(urls: Vec<String>) -> Builder {
    support::builder().masters(urls)
}
