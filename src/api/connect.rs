//! `Builder::connect`, which builds a `Redlock` and waits until the masters can grant locks.

use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use thiserror::Error;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

use crate::api::builder::{Builder, ConfigError};
use crate::api::redlock::Redlock;
use crate::coordinator::Masters;
use crate::core::Vote;
use crate::error::report::{MasterReport, QuarantineNote, RoundReport};
use crate::error::{LockError, describe_no_quorum};
use crate::master::{Fault, MasterState};
use crate::settings::risk::Risk;
use crate::settings::timing::{CONNECT_POLL, FOR_EVER, LONG_TIMEOUT};
use crate::settings::{Settings, Wait};
use crate::text::Rounded;

const PAUSE_KEYS_FORBIDDEN: &str = "its ACL forbids the keys that `max_pause` needs, so a restart would stop new locks \
    for their whole TTL: add the rule ~{*}:since, with your key prefix after the ~";

/// Why [`Builder::connect`] has failed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// A setting can't be used; nothing was sent.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Too few masters can grant, extend and release a lock.
    #[error("can't get locks: {}{}", describe_cause(report, *needed), describe_wait(*waited))]
    #[non_exhaustive]
    NoQuorum {
        /// How many masters must grant a lock.
        needed: usize,
        /// How long `connect` has waited. `None` if `connect` failed early, because waiting longer
        /// could not help.
        waited: Option<Duration>,
        /// The last state of each master.
        report: RoundReport,
    },
    /// `connect` was polled outside of a tokio runtime ([`LockError::NoRuntime`]), or
    /// [`blocking`](crate::blocking) could not start its thread ([`LockError::NoThread`]). Nothing
    /// was sent.
    #[error(transparent)]
    Runtime(LockError),
}

impl ConnectError {
    /// Whether calling `connect` again can't help until a setting, a password or a server's
    /// configuration is corrected. An outage or a quarantine is not permanent.
    pub fn is_permanent(&self) -> bool {
        match self {
            Self::Config(_) => true,
            Self::NoQuorum { report, .. } => report.is_misconfigured,
            Self::Runtime(error) => error.is_permanent(),
        }
    }
}

impl Builder {
    /// Builds the [`Redlock`], connects, and returns as soon as a quorum of masters can grant,
    /// extend and release locks. No lock is acquired. A service that must start while Redis is down
    /// calls [`build`](Self::build) instead.
    ///
    /// ```no_run
    /// # async fn doc() -> Result<(), redquorum::ConnectError> {
    /// let builder = redquorum::Redlock::builder().key_prefix("lock:");
    /// let redlock = builder.masters(["redis://127.0.0.1"]).connect().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// **On servers that have just started, `connect` takes about 11 s**, because a new server is
    /// in [quarantine](Self::restart_quarantine) and grants no locks. Behind Sentinel and in a
    /// cluster, it takes [10 s longer](crate::guide::operations#failover).
    ///
    /// `connect` waits for as long as a request does by default: 15 s, or longer if a master can
    /// fail over. If the builder's [`wait`](Self::wait) is longer, that wait is the limit. The
    /// limit doubles if only a quarantine still prevents a quorum.
    ///
    /// `connect` checks only that the masters can grant plain locks with the builder's
    /// [`ttl`](Self::ttl). A request with a longer TTL can still find the masters in quarantine. An
    /// ACL that allows only some keys passes the check, because the names of your locks are not
    /// known yet. [`Redlock::masters`] warns of such an ACL, and of anything that the masters lack
    /// for other kinds of lock.
    ///
    /// # Errors
    ///
    /// [`ConnectError`] names the cause. The call fails at once if waiting can't help: after an
    /// invalid setting, a refused password or certificate, a forbidden command, a command that the
    /// server has renamed and that no other command can replace, an ACL that forbids the keys of
    /// [`max_pause`](Self::max_pause), or a quarantine that would outlast the wait.
    ///
    /// Two permanent faults may still use up the whole wait. A refused client certificate can look
    /// like a broken connection, and a login that only some sentinels refuse can look like an
    /// outage.
    ///
    /// # Panics
    ///
    /// If the tokio runtime's timer or I/O is not enabled.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future closes the connections. Use `tokio::time::timeout` for a shorter wait.
    pub async fn connect(self) -> Result<Redlock, ConnectError> {
        let redlock = self.build()?;
        let runtime = Handle::try_current()
            .map_err(|_| ConnectError::Runtime(LockError::outside_runtime()))?;
        let masters = redlock.coordinator.masters(&runtime);
        wait_for_quorum(&redlock, &masters).await?;
        Ok(redlock)
    }
}

/// Polls the masters until a quorum can grant locks. Fails when the wait is over, or earlier if
/// waiting can't help.
async fn wait_for_quorum(redlock: &Redlock, masters: &Masters) -> Result<(), ConnectError> {
    let began = Instant::now();
    let settings = &redlock.coordinator.settings;
    let needed = settings.quorum.needed();
    let mut states = vec![None; masters.all.len()];
    // The masters are checked independently, so that a hung master does not delay the other checks.
    let checks =
        (0..states.len()).map(|master| Box::pin(poll_master_state(redlock, masters, master)));
    let mut checks = stream::select_all(checks);
    loop {
        // The timeout lets the loop check its time limit even while no master answers.
        if let Ok(Some((master, state))) = timeout(CONNECT_POLL, checks.next()).await {
            states[master] = Some(state);
        }
        let waited = began.elapsed();
        let report = report_from_states(masters, &states, waited);
        if report.count(Vote::Yes) >= needed {
            return Ok(());
        }
        // Wait twice as long if only quarantines prevent a quorum. If a server started after
        // `connect` did, its quarantine can outlast the normal wait.
        let wait = connect_wait(settings);
        let has_only_quarantines = report.has_quorum_despite(needed, is_quarantine);
        let is_wait_over = waited >= if has_only_quarantines { 2 * wait } else { wait };
        let quarantine_ends_too_late =
            waited.saturating_add(report.min_time_until_quorum(needed)) > 2 * wait;
        if is_wait_over || quarantine_ends_too_late || report.is_misconfigured {
            return Err(ConnectError::NoQuorum {
                needed,
                waited: is_wait_over.then_some(waited),
                report,
            });
        }
    }
}

/// Yields the master's index and state: at once, then every `CONNECT_POLL`, and also when the
/// master's quarantine ends.
fn poll_master_state<'a>(
    redlock: &'a Redlock,
    masters: &'a Masters,
    master: usize,
) -> impl Stream<Item = (usize, MasterState)> + Send {
    stream::unfold(Duration::ZERO, move |pause| async move {
        sleep(pause).await;
        let mut state = redlock.master_state(masters, master).await;
        refuse_if_pause_is_not_limited(&mut state, &masters.settings);
        let pause = match state.fault {
            Some(Fault::Quarantined { remaining }) => remaining.min(CONNECT_POLL),
            _ => CONNECT_POLL,
        };
        Some(((master, state), pause))
    })
}

/// Takes the vote from a master on which `max_pause` has no effect. Its quarantine for the builder's
/// TTL may be over, but a request with a long TTL would be refused for that whole TTL after a restart.
fn refuse_if_pause_is_not_limited(state: &mut MasterState, settings: &Settings) {
    let risk = Risk::Permissions;
    // A server with another fault, such as a sentinel, may refuse the keys for that reason.
    let is_usable = state.fault.as_ref().is_none_or(is_quarantine);
    if state.forbids_pause_keys && is_usable && !settings.accepted_risks.contains(&risk) {
        let cause = PAUSE_KEYS_FORBIDDEN.into();
        state.fault = Some(Fault::Unsafe { risk, cause });
    }
}

/// Builds a report in which each master that can grant locks votes yes. In `states`, `None` stands
/// for a master whose first check has not ended.
fn report_from_states(
    masters: &Masters,
    states: &[Option<MasterState>],
    waited: Duration,
) -> RoundReport {
    let entries = masters.all.iter().zip(states).map(|(master, state)| {
        let (vote, fault) = match state.as_ref().map(|state| state.fault.clone()) {
            Some(None) => (Some(Vote::Yes), None),
            Some(fault) => (Some(Vote::Absent), fault),
            // The first check has not ended. Report a timeout only after `LONG_TIMEOUT`.
            None if waited < LONG_TIMEOUT => (None, None),
            None => (Some(Vote::Absent), Some(Fault::TimedOut { after: waited })),
        };
        MasterReport {
            address: master.address().clone(),
            vote,
            latency: state.as_ref().and_then(|state| state.latency),
            fault,
        }
    });
    let mut report = RoundReport::new(entries.collect());
    // If tokio's clock is paused, as in a test, timeouts fire before real masters can answer.
    // Record that, so that the error can name this cause.
    report.is_clock_paused =
        report.has_fault(Fault::may_only_need_time) && masters.clock.is_tokio_paused();
    let settings = &masters.settings;
    let misconfigured = states.iter().flatten().filter(|state| {
        state.mistake.is_some() || state.fault.as_ref().is_some_and(Fault::is_permanent)
    });
    report.is_misconfigured = settings.quorum.is_blocked_by(misconfigured.count());
    let time_until_quorum = report.min_time_until_quorum(settings.quorum.needed());
    // If a quarantine is unusually long, add a note that tells the user why.
    let note = match settings.max_pause {
        _ if !report.has_fault(is_quarantine) => None,
        // The quarantine is longer than `max_pause` allows. `max_pause` works only if clients can
        // store the start and end of the pause in keys on the server. So the server's ACL must be
        // forbidding those keys.
        Some(limit) if time_until_quorum > limit.max(CONNECT_POLL) => {
            Some(QuarantineNote::PauseNotLimited)
        }
        _ => masters.cause_of_quarantine(settings.ttl),
    };
    report.quarantine_note = note.map(Box::new);
    report
}

/// How long `connect` waits for a quorum. A short `wait` on the builder is meant for requests, so
/// the result is never less than the default wait.
fn connect_wait(settings: &Settings) -> Duration {
    let default = settings.longest_overlap.default_wait();
    match settings.wait {
        Some(Wait::Forever) => FOR_EVER,
        Some(Wait::For(wait)) => wait.clamp(default, FOR_EVER),
        Some(Wait::No) | None => default,
    }
}

fn is_quarantine(fault: &Fault) -> bool {
    matches!(fault, Fault::Quarantined { .. })
}

/// Describes why there is no quorum. If misconfigured masters prevent a quorum, this lists each
/// master's fault. The usual message might name only a quarantine, and hide the fault that the
/// operator must correct.
fn describe_cause(report: &RoundReport, needed: usize) -> String {
    if report.is_misconfigured {
        report.faults()
    } else {
        describe_no_quorum(report, needed)
    }
}

/// The end of the error message, which says how long `connect` has waited. Empty for `None`.
fn describe_wait(waited: Option<Duration>) -> String {
    waited.map_or_else(String::new, |waited| {
        format!("; gave up after {}", Rounded(waited))
    })
}
