//! The task that maintains the connection to one master: it connects, detects a loss, reconnects with jittered backoff, and retries
//! unconfirmed releases.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use ::redis::PushKind;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::notices::VoteLog;
use super::silence;
use super::switchover::{self, OldPrimary};
use super::upkeep::{self, SILENT};
use crate::core::Backoff;
use crate::format::token::{ProcessName, Token};
use crate::master::redis::link::{Link, State};
use crate::master::redis::route::Pushes;
use crate::master::redis::session::handshake::{self, Opened};
use crate::master::redis::session::sender;
use crate::master::redis::session::{Queued, Session};
use crate::master::{Action, Command, ConnectionId, Fault, Inbox, ReplyTo};
use crate::runtime::random;
use crate::timing::{
    LONGEST_RECONNECT, NEEDED_RECONNECT, RECONNECT, RELEASE_REPEAT, STABLE_CONNECTION,
};

/// Releases are retried in batches of this size, so that each batch gets a full timeout.
const RELEASE_BATCH: usize = 1_000;

/// Once the coordinator is dropped, unconfirmed releases are abandoned after this many consecutive failures to connect (about 1 s).
/// Their keys then expire by TTL.
const MAX_FAILURES_AFTER_CLOSE: u32 = 6;

/// Spawns the supervisor, which runs until the master is no longer used. The outer task restarts the inner one after a panic.
pub(crate) fn start(link: &Arc<Link>) -> AbortHandle {
    let link = link.clone();
    let runtime = link.caller.runtime.clone();
    let supervised = Arc::new(Supervised(link.clone()));
    let supervisor = runtime.spawn(async move {
        while let Err(ended) = tokio::spawn(run(supervised.clone())).await
            && ended.is_panic()
        {
            tracing::error!(master = %link.route.address(), %ended, "the task that keeps the connection");
            let cause = "a panic ended the task that kept the connection; its message says why";
            link.refuse_queued(&Fault::unreachable(cause));
            link.mark_disconnected(Fault::unreachable(cause), false);
            if link.closed.is_cancelled() {
                return;
            }
            sleep(LONGEST_RECONNECT).await;
        }
    });
    supervisor.abort_handle()
}

/// Shared by the link's two tasks. When both have ended, perhaps with their runtime, it ends the link.
struct Supervised(Arc<Link>);

impl Drop for Supervised {
    fn drop(&mut self) {
        self.0.end();
    }
}

async fn run(supervised: Arc<Supervised>) {
    let link = supervised.0.clone();
    // Attempts to connect since the last stable connection.
    let mut attempts = 0;
    let mut log = link.record.notices.vote_log();
    let mut old = None;
    loop {
        attempts += 1;
        // The master may have come back just before the coordinator was dropped, so one attempt begins after that.
        let is_last = link.closed.is_cancelled() && attempts > MAX_FAILURES_AFTER_CLOSE;
        let is_awaited = matches!(link.state(), State::Connecting) || link.backlog.has_queued();
        let fault = match Box::pin(handshake::open(&link)).await {
            Ok(opened) => {
                tracing::debug!(master = %link.route.address(), "connected");
                let began = Instant::now();
                let session = opened.session.clone();
                let cause = serve_connection(&link, opened, &mut old, &mut log).await;
                // If this connection has not finished proving a switchover (S27), `old` is kept for the next one.
                if session.is_demoted()
                    || !(session.may_be_switchover() && link.record.can_prove(&session.status))
                {
                    old = OldPrimary::of(&link, &session);
                }
                // After a hang there is no immediate reconnection, so that commands don't wait for that server.
                if began.elapsed() >= STABLE_CONNECTION && cause != SILENT {
                    attempts = 0;
                }
                Fault::unreachable(cause)
            }
            // A permanent fault ends a request. Commands queued during this attempt get a new one, because the cause may have been
            // fixed before they came.
            Err(fault) if fault.is_permanent() && !is_awaited => fault,
            Err(fault) => {
                link.refuse_queued(&fault);
                fault
            }
        };
        tracing::debug!(master = %link.route.address(), cause = &*fault.cause(), "no connection");
        let reconnects_at_once = attempts == 0;
        if !reconnects_at_once && !link.closed.is_cancelled() {
            log.report(Some(&fault));
        }
        link.mark_disconnected(fault, reconnects_at_once);
        let pause = match reconnects_at_once {
            true => Duration::ZERO,
            false => pause(attempts - 1),
        };
        let is_over = tokio::select! {
            biased;
            () = unused(&link) => true,
            () = sleep(pause) => is_last,
            () = needed(&link) => is_last,
        };
        if is_over {
            return;
        }
    }
}

/// Waits until a verdict needs the master. The pause limits the rate of attempts, however many requests there are.
async fn needed(link: &Link) {
    sleep(NEEDED_RECONNECT).await;
    link.needed.notified().await;
}

/// Waits until the master is no longer used, and all its releases are confirmed or have expired.
async fn unused(link: &Link) {
    link.closed.cancelled().await;
    while !link.unconfirmed.are_expired() {
        sleep(RELEASE_REPEAT).await;
    }
}

/// Gives unawaited commands time to reach the server, such as the last waiter's `Leave`.
async fn flush(link: &Link) {
    let began = Instant::now();
    while link.backlog.len() > 0 && began.elapsed() < link.timeouts.command {
        sleep(Duration::from_millis(1)).await;
    }
}

/// Backoff with equal jitter: half of the bound, plus a random part of the other half. Clients spread out, and none retries at once.
fn pause(failures: u32) -> Duration {
    let backoff = Backoff::new(RECONNECT, LONGEST_RECONNECT).expect("the bounds are in order");
    (backoff.bound(failures) + backoff.delay(failures, random::number())) / 2
}

/// Serves an open connection until it ends. Returns the cause.
async fn serve_connection(
    link: &Arc<Link>,
    opened: Opened,
    old: &mut Option<OldPrimary>,
    log: &mut VoteLog<'_>,
) -> &'static str {
    let Opened {
        ref session,
        mut pushes,
        login,
    } = opened;
    // Unconfirmed releases go before any other command (S7). If this times out, the loop below retries them.
    let _ = timeout(link.internal_timeout(), retry_releases(link, session)).await;
    link.mark_connected(session);
    let sender = sender::run(link.clone(), session.clone());
    let mut sender = AbortOnDropHandle::new(tokio::spawn(sender));
    link.caller.listener.on_all_changed();
    let retrying = async {
        loop {
            let _ = timeout(RELEASE_REPEAT, link.unconfirmed.due.notified()).await;
            retry_releases(link, session).await;
        }
    };
    tokio::select! {
        biased;
        () = forward_pushes(link, session, &mut pushes) => "the server closed the connection",
        () = session.broken.notified() => "the connection broke",
        // Borrowed, because the flush below needs it.
        _ = &mut sender => "the task that sends has ended",
        () = unused(link) => {
            flush(link).await;
            "nobody uses it any more"
        }
        cause = upkeep::run(link, session, login) => cause,
        cause = silence::watch(link, session) => cause,
        never = retrying => never,
        never = switchover::watch(link, session, old) => never,
        never = report_vote(link, session, log) => never,
    }
}

/// Keeps the log and the metrics up to date. A short silence is not worth a warning.
async fn report_vote(link: &Link, session: &Session, log: &mut VoteLog<'_>) -> ! {
    #[cfg(feature = "metrics")]
    let mut connected = None;
    loop {
        let state = link.state();
        let is_hung = matches!(state, State::Silent { since, .. } if since.elapsed() >= link.internal_timeout());
        #[cfg(feature = "metrics")]
        if is_hung == connected.is_some() {
            connected = (!is_hung).then(|| crate::metrics::Connected::begin(link.route.address()));
        }
        let fault = is_hung.then(|| state.fault());
        log.report(fault.or_else(|| session.default_vote_fault()).as_ref());
        sleep(RELEASE_REPEAT).await;
    }
}

/// Forwards invalidations and queue messages to the listener until the connection ends.
async fn forward_pushes(link: &Link, session: &Session, pushes: &mut Pushes) {
    while let Some(push) = pushes.recv().await {
        match push.kind {
            PushKind::Disconnection => return,
            PushKind::Invalidate => match handshake::changed_keys(&push) {
                Some(keys) => {
                    keys.for_each(|key| link.caller.listener.on_changed(session.without_tag(key)))
                }
                None => link.caller.listener.on_all_changed(),
            },
            PushKind::Message => {
                let (kind, key) = handshake::parse_message(&push);
                // A cluster broadcasts each message, so the connections of the other voters get it too.
                if !key.starts_with(session.tag.as_deref().unwrap_or_default().as_bytes()) {
                    continue;
                }
                let key = session.without_tag(key);
                let notify = || match kind {
                    b"free" => link.caller.listener.on_woken(key),
                    b"wanted" => link.caller.listener.on_wanted(key),
                    // A probe that only checks whether this process is subscribed.
                    _ => true,
                };
                if !notify() {
                    wake_next(link, key);
                    // `wake_next` also removes this process from the queue, which a local task may have just joined.
                    if notify() && kind == b"wanted" {
                        link.caller.listener.on_woken(key);
                    }
                }
            }
            _ => {}
        }
    }
    // RESP2 has no pushes, so a disconnection is noticed only by the next command.
    pending().await
}

/// Wakes the next process when no local task holds or awaits the lock. It does so by releasing a token that no lock has.
fn wake_next(link: &Link, key: &[u8]) {
    let action = Action::ReleaseAndWake(link.caller.process);
    let command = Command::new(action, key.into(), Token::none(false));
    link.send_unawaited(&command);
}

/// Resends the unconfirmed releases. Removes those that are confirmed, and those that are rejected after their key has expired.
async fn retry_releases(link: &Link, session: &Session) {
    let unconfirmed = link.unconfirmed.all();
    link.drop_overtaken(&unconfirmed);
    let ended = unconfirmed.iter();
    let ended: BTreeSet<&ConnectionId> = ended
        .filter_map(|release| release.kill_first.as_ref())
        .collect();
    for connection in ended {
        let kill = handshake::kill(
            &session.connection,
            session.status.run_id.as_ref(),
            Some(connection),
        );
        if session
            .silence
            .await_reply(link.internal_timeout(), kill)
            .await
            .is_err()
        {
            return session.mark_broken();
        }
    }
    let mut are_settled = Vec::new();
    for some in unconfirmed.chunks(RELEASE_BATCH) {
        let inbox = Inbox::default();
        let releases = some.iter().enumerate().map(|(number, release)| Queued {
            // A retry names no process as leaving the queue: by now, a task may be waiting there under this connection's name.
            command: release.command(Action::ReleaseAndWake(ProcessName::NOBODY)),
            reply: ReplyTo::new(&inbox, number),
        });
        let sent = session.exchange(releases.collect());
        session
            .silence
            .await_reply(link.internal_timeout(), sent)
            .await;
        let (first, now) = (are_settled.len(), Instant::now());
        are_settled.resize(first + some.len(), false);
        inbox.read(|number, reply, _| {
            are_settled[first + number] = match reply {
                Ok(_) => {
                    some[number].confirm();
                    true
                }
                Err(Fault::Rejected { .. }) => some[number].is_expired(now),
                Err(_) => false,
            };
        });
    }
    link.unconfirmed.remove(&are_settled);
}
