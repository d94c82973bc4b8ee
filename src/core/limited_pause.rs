//! When the pause of a client with `max_pause` begins and ends (S13, S24).
//!
//! Say the limit is 3 s, and a server starts at 12:00:00 and loads its data until 12:00:05. No
//! holder can put its key back before then, so the pause lasts until 12:00:08. Before the client
//! lets the server vote, it records that there. A holder that comes later then knows that another
//! token may be its successor's.

use std::time::Duration;

use super::{Age, Moment};

/// What is reported as left of a pause whose end is being recorded.
const ALMOST_OVER: Duration = Duration::from_millis(10);

/// How far the limited pause of one server has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitedPause {
    /// The server is not known to accept writes.
    NotBegun,
    /// The client may not store the records of the pause, so the full quarantine applies.
    Forbidden,
    /// The server has accepted writes for this long.
    Running(Age),
    /// The limit has passed, and the server has the record of that.
    Over,
}

impl LimitedPause {
    /// How long until the end of the pause may be recorded, at least.
    pub fn ends_in(self, limit: Duration, now: Moment) -> Duration {
        match self {
            Self::NotBegun => limit,
            Self::Forbidden => Duration::MAX,
            Self::Running(writable) => limit.saturating_sub(writable.at(now)),
            Self::Over => Duration::ZERO,
        }
    }

    /// How long until the server may vote, at least.
    pub(super) fn remaining(self, limit: Duration, now: Moment) -> Duration {
        match self {
            Self::Over => Duration::ZERO,
            _ => self.ends_in(limit, now).max(ALMOST_OVER),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s24_time_alone_does_not_end_the_pause() {
        let limit = Duration::from_secs(3);
        let running = LimitedPause::Running(Age::since(Moment::default()));
        let later = Moment::from_origin(2 * limit);
        assert_eq!(running.ends_in(limit, later), Duration::ZERO);
        assert_eq!(running.remaining(limit, later), ALMOST_OVER);
        assert_eq!(LimitedPause::NotBegun.remaining(limit, later), limit);
    }
}
