//! The time limits of a connection.

use std::time::Duration;

use crate::text::Rounded;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionTimeouts {
    /// The timeout for a reply that the result of a round does not depend on.
    pub(crate) short: Duration,
    /// The timeout for a reply that is needed to decide a round, at the default TTL.
    pub(crate) long: Duration,
    /// A master is *behind* once its oldest unanswered command has reached this age.
    pub(crate) behind: Duration,
    /// How long callers wait for each step of setting up a connection.
    pub(crate) connect: Duration,
}

impl ConnectionTimeouts {
    /// The message for a step that has timed out. `first_remedy` comes before the usual remedy.
    pub(crate) fn describe_late_step(self, first_remedy: Option<&str>) -> String {
        let limit = Rounded(self.connect);
        let first = first_remedy.map_or_else(String::new, |remedy| format!("{remedy}; "));
        format!("no connection within {limit} ({first}for a distant server, raise connect_timeout)")
    }

    /// The timeout for a credentials provider, which may need several connections of its own.
    pub(crate) fn provider(self) -> Duration {
        self.connect.saturating_mul(5)
    }

    /// How long a step waits if the system refuses to start a thread. The wait ends before the
    /// step's timeout, so that the error can name the limit on threads.
    pub(crate) fn thread_wait(self) -> Duration {
        self.connect / 2
    }
}
