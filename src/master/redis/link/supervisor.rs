//! The task that maintains the connection to one master: it connects, detects a loss, reconnects
//! with jittered backoff, and retries unconfirmed releases.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use ::redis::PushKind;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::handshake::{self, OpenedSession};
use super::sender;
use super::silence;
use super::switchover::{self, OldPrimary};
use super::upkeep::{self, SILENT};
use crate::core::Backoff;
use crate::format::token::{ClientName, Token};
use crate::master::redis::link::{Link, LinkState};
use crate::master::redis::route::Pushes;
use crate::master::redis::server_info::log::VoteLog;
use crate::master::redis::session::{QueuedCommand, Session};
use crate::master::redis::wire::push::{changed_keys, parse_message};
use crate::master::{Action, Command, ConnectionId, Fault, Inbox, ReplyTo};
use crate::runtime::log::{log, text};
use crate::runtime::random;
use crate::settings::timing::{
    FIRST_RECONNECT_DELAY, LONGEST_RECONNECT_DELAY, RELEASE_RETRY_INTERVAL, STABLE_CONNECTION,
    URGENT_RECONNECT_DELAY,
};

/// Releases are retried in batches of this size, so that each batch gets a full timeout.
const RELEASE_BATCH: usize = 1_000;

/// Once the coordinator is dropped, unconfirmed releases are abandoned after this many consecutive
/// failures to connect (about 1 s). Their keys then expire by TTL.
const MAX_FAILURES_AFTER_CLOSE: u32 = 6;

/// Spawns the supervisor, which runs until the master is no longer used. The outer task restarts
/// the inner one after a panic.
pub(crate) fn start(link: &Arc<Link>) -> AbortHandle {
    let link = link.clone();
    let runtime = link.caller.runtime.clone();
    let guard = Arc::new(EndLinkOnDrop(link.clone()));
    let supervisor = runtime.spawn(async move {
        while let Err(ended) = tokio::spawn(run(guard.clone())).await
            && ended.is_panic()
        {
            log!(
                ERROR,
                master = text(link.route.address()),
                ended = text(ended),
                "the task that keeps the connection"
            );
            let cause = "a panic ended the task that kept the connection; its message says why";
            link.refuse_queued(&Fault::unreachable(cause));
            link.mark_disconnected(Fault::unreachable(cause), false);
            if link.closed.is_cancelled() {
                return;
            }
            sleep(LONGEST_RECONNECT_DELAY).await;
        }
    });
    supervisor.abort_handle()
}

/// A guard that the supervisor's outer and inner task share. It calls `Link::end` once both are
/// gone, even if their runtime was shut down.
struct EndLinkOnDrop(Arc<Link>);

impl Drop for EndLinkOnDrop {
    fn drop(&mut self) {
        self.0.end();
    }
}

async fn run(guard: Arc<EndLinkOnDrop>) {
    let link = guard.0.clone();
    // Attempts to connect since the last stable connection.
    let mut dials = 0;
    let mut log = link.master_info.log.vote_log();
    let mut old_primary = None;
    loop {
        dials += 1;
        // Always dial once more after the coordinator is dropped: the master may have just come
        // back, and releases may be waiting for it.
        let is_last = link.closed.is_cancelled() && dials > MAX_FAILURES_AFTER_CLOSE;
        link.begin_dial();
        let mut reconnects_at_once = false;
        let fault = match Box::pin(handshake::open(&link)).await {
            Ok(opened) => {
                log!(DEBUG, master = text(link.route.address()), "connected");
                let began = Instant::now();
                let session = opened.session.clone();
                let cause = serve_connection(&link, opened, &mut old_primary, &mut log).await;
                // If this connection has not finished proving a switchover (S27), `old_primary` is
                // kept for the next one.
                if session.is_demoted()
                    || !(session.may_be_switchover()
                        && link.master_info.can_prove_switchover(&session.status))
                {
                    old_primary = OldPrimary::of(&link, &session);
                }
                // After a hang there is no immediate reconnection, so that commands don't wait for
                // that server.
                if cause != SILENT {
                    if began.elapsed() >= STABLE_CONNECTION {
                        dials = 0;
                    }
                    // One connection that is lost young is no sign of a failing server yet.
                    reconnects_at_once = dials <= 1;
                }
                Fault::unreachable(cause)
            }
            Err(fault) => {
                link.refuse_queued_before_dial(&fault);
                fault
            }
        };
        log!(
            DEBUG,
            master = text(link.route.address()),
            cause = fault.cause().to_string(),
            "no connection"
        );
        if !reconnects_at_once && !link.closed.is_cancelled() {
            log.report(Some(&fault));
        }
        link.mark_disconnected(fault, reconnects_at_once);
        let reconnect_delay = if reconnects_at_once {
            Duration::ZERO
        } else {
            reconnect_delay(dials - 1)
        };
        let is_over = tokio::select! {
            biased;
            () = until_unused(&link) => true,
            () = sleep(reconnect_delay) => is_last,
            () = until_needed(&link) => is_last,
        };
        if is_over {
            return;
        }
    }
}

/// Waits until a round can't be decided without this master. The sleep limits the rate of dials,
/// however many requests there are.
async fn until_needed(link: &Link) {
    sleep(URGENT_RECONNECT_DELAY).await;
    link.needed.notified().await;
}

/// Waits until the master is no longer used, and all its releases are confirmed or have expired.
async fn until_unused(link: &Link) {
    link.closed.cancelled().await;
    while !link.unconfirmed.are_expired() {
        sleep(RELEASE_RETRY_INTERVAL).await;
    }
}

/// Gives unawaited commands time to reach the server, such as the last waiter's `Leave`.
async fn flush(link: &Link) {
    let began = Instant::now();
    while link.backlog.len() > 0 && began.elapsed() < link.timeouts.short {
        sleep(Duration::from_millis(1)).await;
    }
}

/// Backoff with equal jitter: half of the bound, plus a random part of the other half. Clients
/// spread out, and none retries at once.
fn reconnect_delay(failures: u32) -> Duration {
    let backoff = Backoff::new(FIRST_RECONNECT_DELAY, LONGEST_RECONNECT_DELAY)
        .expect("the bounds are in order");
    (backoff.bound(failures) + backoff.delay(failures, random::number())) / 2
}

/// Serves an open connection until it ends. Returns the cause.
async fn serve_connection(
    link: &Arc<Link>,
    opened: OpenedSession,
    old_primary: &mut Option<OldPrimary>,
    log: &mut VoteLog<'_>,
) -> &'static str {
    let OpenedSession {
        ref session,
        mut pushes,
        login,
    } = opened;
    // Unconfirmed releases go before any other command (S7). If this times out, the loop below
    // retries them.
    let _ = timeout(link.housekeeping_timeout(), retry_releases(link, session)).await;
    link.mark_connected(session);
    let sender = sender::run(link.clone(), session.clone());
    let mut sender = AbortOnDropHandle::new(tokio::spawn(sender));
    link.caller.listener.on_all_changed();
    let retrying = async {
        loop {
            let _ = timeout(RELEASE_RETRY_INTERVAL, link.unconfirmed.due.notified()).await;
            retry_releases(link, session).await;
        }
    };
    tokio::select! {
        biased;
        () = forward_pushes(link, session, &mut pushes) => "the server closed the connection",
        () = session.broken.notified() => "the connection broke",
        // The handle is only borrowed: dropping it would abort the sender, which `flush` below
        // needs.
        _ = &mut sender => "the task that sends has ended",
        () = until_unused(link) => {
            flush(link).await;
            "nobody uses it any more"
        }
        cause = upkeep::run(link, session, login) => cause,
        cause = silence::watch(link, session) => cause,
        never = retrying => never,
        never = switchover::watch(link, session, old_primary) => never,
        never = report_vote(link, session, log) => never,
    }
}

/// Periodically reports to the log whether the master can vote, and to the metrics whether it is
/// connected. A short silence is ignored.
async fn report_vote(link: &Link, session: &Session, log: &mut VoteLog<'_>) -> ! {
    #[cfg(feature = "metrics")]
    let mut connected = None;
    loop {
        let state = link.state();
        let is_hung = matches!(state, LinkState::Silent { since, .. } if since.elapsed() >= link.housekeeping_timeout());
        #[cfg(feature = "metrics")]
        if is_hung == connected.is_some() {
            connected = (!is_hung).then(|| crate::metrics::Connected::begin(link.route.address()));
        }
        let fault = is_hung.then(|| state.fault());
        log.report(fault.or_else(|| session.default_vote_fault()).as_ref());
        sleep(RELEASE_RETRY_INTERVAL).await;
    }
}

/// Forwards invalidations and queue messages to the listener until the connection ends.
async fn forward_pushes(link: &Link, session: &Session, pushes: &mut Pushes) {
    while let Some(push) = pushes.recv().await {
        match push.kind {
            PushKind::Disconnection => return,
            PushKind::Invalidate => match changed_keys(&push) {
                Some(keys) => {
                    keys.for_each(|key| link.caller.listener.on_changed(session.without_tag(key)))
                }
                None => link.caller.listener.on_all_changed(),
            },
            PushKind::Message => {
                let (kind, key) = parse_message(&push);
                // A cluster broadcasts each message, so the connections of the other voters get it
                // too.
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
                    // `wake_next` also removes this process from the queue, which a local task may
                    // have just joined.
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

/// Wakes the next process when no local task holds or awaits the lock. It does so by releasing a
/// token that no lock has.
fn wake_next(link: &Link, key: &[u8]) {
    let action = Action::ReleaseAndWake(link.caller.client_name);
    let command = Command::new(action, key.into(), Token::none(false));
    link.send_unawaited(&command);
}

/// Resends the unconfirmed releases. Removes those that are confirmed, and those that are rejected
/// after their key has expired.
async fn retry_releases(link: &Link, session: &Session) {
    let unconfirmed = link.unconfirmed.all();
    link.drop_overtaken(&unconfirmed);
    let ended = unconfirmed.iter();
    let ended: BTreeSet<&ConnectionId> = ended
        .filter_map(|release| release.kill_first.as_ref())
        .collect();
    for connection in ended {
        let kill = handshake::kill_connection(
            &session.connection,
            session.status.run_id.as_ref(),
            Some(connection),
        );
        if session
            .silence
            .await_reply(link.housekeeping_timeout(), kill)
            .await
            .is_err()
        {
            return session.mark_broken();
        }
    }
    let mut are_settled = Vec::new();
    for batch in unconfirmed.chunks(RELEASE_BATCH) {
        let inbox = Inbox::default();
        let releases = batch
            .iter()
            .enumerate()
            .map(|(number, release)| QueuedCommand {
                // A retried release must not remove this client from the lock's wait queue, because
                // another local task may be waiting there by now.
                command: release.command(Action::ReleaseAndWake(ClientName::NOBODY)),
                reply: ReplyTo::new(&inbox, number),
            });
        let sent = session.exchange(releases.collect());
        session
            .silence
            .await_reply(link.housekeeping_timeout(), sent)
            .await;
        let first = are_settled.len();
        let now = Instant::now();
        are_settled.resize(first + batch.len(), false);
        inbox.read(|number, reply, _| {
            are_settled[first + number] = match reply {
                Ok(_) => {
                    batch[number].confirm();
                    true
                }
                Err(Fault::Rejected { .. }) => batch[number].is_expired(now),
                Err(_) => false,
            };
        });
    }
    link.unconfirmed.remove(&are_settled);
}
