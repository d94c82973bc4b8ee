//! The quarantine: a master that may have lost its data has no vote until all locks that it may
//! have forgotten have expired.

use std::sync::Arc;
use std::time::Duration;

use super::{Moment, Ttl};

/// How much a server may overstate its uptime. It subtracts whole seconds, so it may report 1 s
/// after only 10 ms.
const UPTIME_ROUNDING: Duration = Duration::from_secs(1);

/// A lower bound of how long a server has had its current data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Age {
    /// When the age was measured.
    pub(super) known: Moment,
    /// The age at the time of the measurement.
    then: Duration,
}

impl Age {
    /// The age of a server that was first seen at `seen`, with nothing known of the time before.
    pub(crate) const fn since(seen: Moment) -> Self {
        Self::known(Duration::ZERO, seen)
    }

    /// The age of a server that reported this uptime, in a reply received by `answered`.
    pub(crate) const fn reported(uptime: Duration, answered: Moment) -> Self {
        Self::known(uptime.saturating_sub(UPTIME_ROUNDING), answered)
    }

    /// The age of a server that was `then` old at the moment `known`.
    pub(crate) const fn known(then: Duration, known: Moment) -> Self {
        Self { known, then }
    }

    /// The age at `now`, provided that the server has not changed.
    pub(crate) const fn at(self, now: Moment) -> Duration {
        self.then.saturating_add(now.since(self.known))
    }
}

/// How long a master has no vote after its server has started, or has replaced another server.
///
/// The new server may lack locks that were granted earlier. All those locks have expired once the
/// server has been up for the longest TTL. A [limit](Self::with_max_pause) ends the quarantine
/// earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Quarantine {
    /// The longest known TTL of any client's locks; `None` if the quarantine is off.
    longest: Option<Duration>,
    /// How long the previous server may have kept granting locks after it was replaced.
    overlap: Duration,
    /// The master votes at this age, even if locks that it lacks may still be held.
    max_pause: Option<Duration>,
}

impl Quarantine {
    /// No quarantine: every master votes at once.
    pub(crate) const OFF: Quarantine = Quarantine {
        longest: None,
        overlap: Duration::ZERO,
        max_pause: None,
    };

    /// A quarantine of one TTL of the lock that is asked for, or of `longest` if
    /// that is more.
    pub(crate) const fn of(longest: Duration) -> Self {
        Self {
            longest: Some(longest),
            ..Self::OFF
        }
    }

    /// Adds an overlap: the time for which a replaced server may keep granting locks.
    #[must_use]
    pub(crate) const fn with_overlap(self, overlap: Duration) -> Self {
        Self { overlap, ..self }
    }

    /// Limits quarantine and overlap together to `max_pause`; `None` is no limit.
    /// [`OFF`](Self::OFF) stays as it is.
    ///
    /// With a limit, only the key protects a lock, so the holder must put the key back in time. Say
    /// the limit is 3 s, and a master restarts empty at 12:00:00. A holder that is back at 12:00:02
    /// remains the only holder. A holder that is back at 12:00:04 may find a second holder.
    #[must_use]
    pub(crate) const fn with_max_pause(self, max_pause: Option<Duration>) -> Self {
        match self.longest {
            Some(_) => Self { max_pause, ..self },
            None => self,
        }
    }

    /// The limit on the quarantine, if there is one. Every holder must then watch for restarts and
    /// failovers, to put its key back in time.
    pub(crate) const fn max_pause(self) -> Option<Duration> {
        self.max_pause
    }

    /// Removes the limit. Only a full quarantine proves that a master has forgotten no lock, which
    /// a ticket needs (S26).
    #[must_use]
    pub(crate) const fn in_full(self) -> Self {
        self.with_max_pause(None)
    }

    /// Whether a holder that requested its lock at `asked` may treat other tokens on a quarantined
    /// server as stale (S24).
    ///
    /// With a limit, the server may have granted the lock to other clients, and such a client may
    /// have failed to [record](super::LimitedPause) that the pause is over. Such a grant is
    /// impossible if the server came up after the request, and less than the limit has passed
    /// since.
    pub(crate) fn allows_removal(self, asked: Moment, now: Moment) -> bool {
        self.max_pause.is_none_or(|pause| now.since(asked) < pause)
    }

    /// For how long the master still has no vote on a lock with this TTL.
    pub(crate) fn remaining(
        self,
        ttl: Ttl,
        age: impl Into<Age>,
        now: impl Into<Moment>,
    ) -> Duration {
        let age: Age = age.into();
        let now: Moment = now.into();
        match self.longest {
            Some(longest) => {
                let quarantine = longest.max(ttl.as_duration()).saturating_add(self.overlap);
                let pause = quarantine.min(self.max_pause.unwrap_or(Duration::MAX));
                pause.saturating_sub(age.at(now))
            }
            None => Duration::ZERO,
        }
    }
}

/// Recognises a server across connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The id of the server instance, which changes with each restart.
    pub(crate) process: Option<Arc<str>>,
    /// The id of the server's promotion, if it was a replica before. For a server whose instance id
    /// may outlast a restart, any id that changes when the server loses its data.
    pub(crate) promotion: Option<Arc<str>>,
    /// The id of the server's data, if all the data survive a restart.
    pub(crate) data: Option<Arc<str>>,
}

impl Identity {
    /// Whether this server has everything that `known` had. That is so if the server has the same
    /// data, or is the same instance and was not promoted since.
    pub(crate) fn continues(&self, known: &Identity) -> bool {
        let is_promoted = self.promotion.is_some() && self.promotion != known.promotion;
        let same = |mine: &Option<Arc<str>>, other| mine.is_some() && mine == other;
        same(&self.data, &known.data) || !is_promoted && same(&self.process, &known.process)
    }
}
