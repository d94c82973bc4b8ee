//! The releases that are sent again. [`UnconfirmedReleases`] has those that a master has not
//! answered, and [`RecentReleases`] those that the master's next server may have missed.

use std::collections::VecDeque;
use std::mem;
use std::sync::{Arc, Mutex};

use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::{Action, Command, LateReplies, Master};
use crate::core::{MasterSet, Ttl};
use crate::format::token::Token;
use crate::runtime::exit::ExitDelay;
use crate::runtime::log::{log, text};
use crate::runtime::mutex::lock;

/// How many releases are kept for a master that can't be reached. The keys of further releases stay
/// on the master until they expire.
const CAPACITY: usize = 100_000;

/// Identifies a connection to its server.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ConnectionId {
    /// Identifies the server instance. It changes at every restart.
    pub(crate) run_id: Arc<str>,
    /// The connection's `CLIENT ID` in that server instance.
    pub(crate) client_id: i64,
}

/// The masters that are known not to have a released token.
pub(crate) type Confirmations = watch::Sender<MasterSet>;

/// A release that a master has not confirmed.
#[derive(Clone)]
pub(crate) struct UnconfirmedRelease {
    pub(crate) key: Arc<[u8]>,
    pub(crate) token: Token,
    /// When the key expires if the server set it without delay. `None` if that overflows `Instant`.
    pub(crate) expires: Option<Instant>,
    /// The end of the key's minimum hold.
    pub(crate) keep_until: Option<Instant>,
    /// Another connection to the master, which takes over if this connection's runtime ends.
    pub(crate) successor: Option<Arc<dyn Master>>,
    /// The ended connection from which this release was inherited. A `SET` may still be in flight
    /// on that connection, so the connection is killed before the release is sent (S7).
    pub(crate) kill_first: Option<ConnectionId>,
    /// The master's number, and where the reply to the original release arrives. Set if a late
    /// reply to the original makes the retry unnecessary.
    pub(crate) late_replies: Option<(usize, LateReplies)>,
    /// The master's number, and the set to add it to on confirmation. Set if a shutdown waits.
    pub(crate) awaited: Option<(usize, Confirmations)>,
    /// Set if the release is that of a dropped guard.
    pub(crate) _exit_delay: Option<ExitDelay>,
}

impl UnconfirmedRelease {
    /// Creates the entry for a release that is sent now. The key lives for `ttl` at most.
    pub(crate) fn of(command: &Command, ttl: Ttl) -> Self {
        let now = Instant::now();
        Self {
            key: command.key.clone(),
            token: command.token.clone(),
            expires: now.checked_add(ttl.as_duration()),
            keep_until: match command.action {
                Action::KeepFor(hold) => now.checked_add(hold.as_duration()),
                _ => None,
            },
            successor: None,
            kill_first: None,
            late_replies: None,
            awaited: None,
            _exit_delay: None,
        }
    }

    /// The command for a retry: `KeepFor` if some of the minimum hold is left, or else `release`.
    pub(crate) fn command(&self, release: Action) -> Arc<Command> {
        let left = self
            .keep_until
            .map(|until| until.saturating_duration_since(Instant::now()));
        let action = Ttl::new(left.unwrap_or_default()).map_or(release, Action::KeepFor);
        Command::new(action, self.key.clone(), self.token.clone())
    }

    pub(crate) fn confirm(&self) {
        if let Some((master, confirmations)) = &self.awaited {
            confirmations.send_if_modified(|confirmed| confirmed.insert(*master));
        }
    }

    /// Confirms the release if the original has been answered by now. Returns whether it has.
    pub(crate) fn confirm_if_answered(&self) -> bool {
        let is_answered =
            matches!(&self.late_replies, Some((master, late)) if late.has_answer(*master));
        if is_answered {
            self.confirm();
        }
        is_answered
    }

    pub(crate) fn is_expired(&self, now: Instant) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }

    fn hand_to_successor(mut self, ended: Option<ConnectionId>) {
        if let Some(successor) = self.successor.take() {
            self.kill_first = ended;
            successor.retry_release(self);
        }
    }
}

/// The releases that one master has not confirmed, oldest first.
///
/// The releases are kept for as long as the master can't be reached, whatever their age. A paused
/// server executes a buffered `SET` when it resumes, and the key's TTL starts only then.
pub(crate) struct UnconfirmedReleases {
    address: Arc<str>,
    list: Mutex<ReleaseList>,
    /// Notified when there are releases to send at once. Releases that the server has rejected wait
    /// for the periodic retry.
    pub(crate) due: Notify,
}

#[derive(Default)]
struct ReleaseList {
    releases: Vec<UnconfirmedRelease>,
    /// Whether an overflow was logged since the list was last empty.
    has_overflowed: bool,
    /// `Some` after the link's tasks have ended. The inner value is the link's last connection.
    closed: Option<Option<ConnectionId>>,
}

impl UnconfirmedReleases {
    pub(crate) fn new(address: Arc<str>) -> Self {
        Self {
            address,
            list: Mutex::default(),
            due: Notify::new(),
        }
    }

    pub(crate) fn push(&self, release: UnconfirmedRelease) {
        let mut list = lock(&self.list);
        if let Some(ended) = list.closed.clone() {
            drop(list);
            release.hand_to_successor(ended);
        } else if list.releases.len() < CAPACITY {
            list.releases.push(release);
            // Notify only for the first entry. Otherwise a server that rejects every release would
            // be sent the whole list for each new one.
            if list.releases.len() == 1 {
                self.due.notify_one();
            }
        } else if !list.has_overflowed {
            list.has_overflowed = true;
            drop(list);
            log!(
                WARN,
                master = text(&self.address),
                "{CAPACITY} releases are unconfirmed, so further keys stay until they expire; check the master"
            );
        }
    }

    pub(crate) fn all(&self) -> Vec<UnconfirmedRelease> {
        lock(&self.list).releases.clone()
    }

    /// Removes the releases that need no further retry. `are_settled` has a flag for each release
    /// that [`all`](Self::all) returned; releases added since then stay.
    pub(crate) fn remove(&self, are_settled: &[bool]) {
        let mut list = lock(&self.list);
        let mut each = are_settled.iter();
        list.releases.retain(|_| each.next() != Some(&true));
        if list.releases.is_empty() {
            list.has_overflowed = false;
        } else if !are_settled.contains(&false) {
            self.due.notify_one();
        }
    }

    /// Whether the keys of all these releases have expired.
    pub(crate) fn are_expired(&self) -> bool {
        let list = lock(&self.list);
        let now = Instant::now();
        list.releases.iter().all(|release| release.is_expired(now))
    }

    /// Ends the retries on this connection. Current and later releases go to their successors,
    /// which first kill the `last` connection.
    pub(crate) fn close(&self, last: Option<ConnectionId>) {
        let mut list = lock(&self.list);
        list.closed = Some(last.clone());
        let releases = mem::take(&mut list.releases);
        drop(list);
        for release in releases {
            release.hand_to_successor(last.clone());
        }
    }
}

/// The releases whose keys would not have expired yet, oldest first. A server that takes over may
/// have replicated such a key but not its release. Only a client with `max_pause` keeps this list,
/// because a full quarantine outlasts the keys.
#[derive(Default)]
pub(crate) struct RecentReleases(Mutex<VecDeque<UnconfirmedRelease>>);

impl RecentReleases {
    pub(crate) fn push(&self, release: UnconfirmedRelease) {
        let mut all = lock(&self.0);
        let now = Instant::now();
        while all.len() >= CAPACITY || all.front().is_some_and(|oldest| oldest.is_expired(now)) {
            all.pop_front();
        }
        all.push_back(release);
    }

    /// Queues all unexpired releases to be sent again. The releases also stay in this list, because
    /// the new server may be replaced too.
    pub(crate) fn requeue(&self, unconfirmed: &UnconfirmedReleases) {
        let mut all = lock(&self.0);
        let now = Instant::now();
        all.retain(|release| !release.is_expired(now));
        for release in all.iter() {
            unconfirmed.push(release.clone());
        }
        unconfirmed.due.notify_one();
    }
}

#[cfg(all(test, feature = "testing"))]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use super::*;

    #[test]
    fn each_overflow_is_logged_once() {
        static LINES: AtomicUsize = AtomicUsize::new(0);
        let log = tracing_subscriber::fmt().with_writer(|| {
            LINES.fetch_add(1, Relaxed);
            std::io::sink()
        });
        let _log = tracing::subscriber::set_default(log.finish());
        let lines = || {
            crate::runtime::log::wait_for_log();
            LINES.load(Relaxed)
        };
        let command = Command::new(Action::Release, [1].into(), Token::none(false));
        let release = UnconfirmedRelease::of(&command, Ttl::MIN);
        let list = UnconfirmedReleases::new("master".into());
        for overflows in 0..2 {
            (0..CAPACITY).for_each(|_| list.push(release.clone()));
            assert_eq!(lines(), overflows);
            (0..2).for_each(|_| list.push(release.clone()));
            assert_eq!(lines(), overflows + 1);
            assert_eq!(list.all().len(), CAPACITY);
            list.remove(&vec![true; CAPACITY]);
        }
    }
}
