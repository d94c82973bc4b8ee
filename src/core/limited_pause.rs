//! When the pause of a client with `max_pause` begins and ends (S13, S24).
//!
//! Say the limit is 3 s, and a server starts at 12:00:00 and loads its data until 12:00:05. No
//! holder can put its key back before then, so the pause lasts until 12:00:08. Before the client
//! lets the server vote, it writes a server stamp there to say so. A holder that returns later then
//! knows that another token on that server may belong to a legitimate new holder, and must not be
//! removed.

use std::time::Duration;

use super::{Age, Moment};

/// The remaining time that is reported after the limit has passed, until the end of the pause is
/// stored on the server. Zero would let the server vote too early.
const MIN_REPORTED_REMAINING: Duration = Duration::from_millis(10);

/// The progress of one server through a quarantine that `max_pause` has shortened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LimitedPause {
    /// The server is not known to accept writes.
    NotBegun,
    /// The client is not permitted to write the keys that track the pause on the server, so the
    /// full quarantine applies.
    Forbidden,
    /// The server has accepted writes for this long.
    Running(Age),
    /// The limit has passed, and a key on the server says so.
    Over,
}

impl LimitedPause {
    /// A lower bound of the time until the client may store on the server that the pause is over.
    pub(crate) fn ends_in(self, limit: Duration, now: Moment) -> Duration {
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
            _ => self.ends_in(limit, now).max(MIN_REPORTED_REMAINING),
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
        assert_eq!(running.remaining(limit, later), MIN_REPORTED_REMAINING);
        assert_eq!(LimitedPause::NotBegun.remaining(limit, later), limit);
    }
}
