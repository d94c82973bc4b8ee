//! The task that maintains the connection to one master. The task connects, serves the connection
//! until the connection ends, and retries unconfirmed releases.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use ::redis::PushKind;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::address::AddressWatch;
use super::liveness::State;
use super::switchover::{self, OldPrimary};
use super::{handshake, sender, silence, upkeep};
use crate::format::token::ClientName;
use crate::master::redis::link::Link;
use crate::master::redis::route::{Dialled, Pushes};
use crate::master::redis::session::{Cause, QueuedCommand, Session, ping};
use crate::master::redis::voter::log::VoteLog;
use crate::master::redis::wire::push::{changed_keys, parse_message};
use crate::master::{Action, Command, ConnectionId, Fault, Inbox, ReplyTo, UnconfirmedRelease};
use crate::runtime::log::{log, text};
use crate::settings::timing::{LONGEST_RECONNECT_DELAY, RELEASE_RETRY_INTERVAL, STABLE_CONNECTION};

/// Releases are retried in batches of this size, so that each batch gets a full timeout.
const RELEASE_BATCH: usize = 1_000;

/// Spawns the supervisor, which runs until the master is no longer used. The outer task restarts
/// the inner one after a panic.
pub(crate) fn start(link: &Arc<Link>) -> AbortHandle {
    let link = link.clone();
    let runtime = link.owner.runtime.clone();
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
            link.abort("a panic ended the task that kept the connection; its message says why");
            link.owner.listener.on_disconnected();
            if link.closed.is_cancelled() {
                return;
            }
            sleep(LONGEST_RECONNECT_DELAY).await;
        }
    });
    supervisor.abort_handle()
}

/// Shared by the supervisor's outer and inner task. The guard calls `Link::end` once both tasks are
/// gone, even if their runtime was shut down.
struct EndLinkOnDrop(Arc<Link>);

impl Drop for EndLinkOnDrop {
    fn drop(&mut self) {
        self.0.end();
    }
}

async fn run(guard: Arc<EndLinkOnDrop>) {
    let link = &guard.0;
    let mut log = link.master_info.log.vote_log();
    let mut old_primary = None;
    let mut trial = None;
    let mut previous = None;
    loop {
        let dial = |priority| handshake::open(link, priority, trial.take());
        let (session, dialled) = tokio::select! {
            biased;
            opened = link.dial_until_success(&[State::Dialling, State::Down], dial) => opened,
            () = until_abandoned(link) => return,
            never = report_outage(link, &mut log) => never,
        };
        log!(DEBUG, master = text(link.route.address()), "connected");
        let mut address = AddressWatch::new(link, &session, &dialled.dial, previous);
        let session = Arc::new(session);
        let cause;
        (cause, trial) = serve_connection(
            link,
            &session,
            dialled,
            &mut old_primary,
            &mut address,
            &mut log,
        )
        .await;
        session.end(cause);
        previous = Some(address.end(&session));
        log!(
            DEBUG,
            master = text(link.route.address()),
            cause = text(cause),
            "no connection"
        );
        link.owner.listener.on_disconnected();
        if link.closed.is_cancelled() && link.unconfirmed.are_expired() {
            return;
        }
        // If this session was still trying to prove a switchover (S27), the next session goes on
        // with the same `old_primary`. Otherwise this session's server becomes the old primary.
        if session.is_demoted()
            || !(session.may_be_switchover()
                && link.master_info.can_prove_switchover(&session.status))
        {
            old_primary = OldPrimary::of(link, &session);
        }
    }
}

/// Waits until a master that is down is no longer used. Unconfirmed releases get a last chance,
/// because the master may have just come back. After that their keys expire by TTL.
async fn until_abandoned(link: &Link) {
    link.closed.cancelled().await;
    link.wait_until(|liveness| liveness.state() == State::Down)
        .await;
    let _ = timeout(
        LONGEST_RECONNECT_DELAY + link.timeouts.connect,
        until_unused(link),
    )
    .await;
}

/// Reports the result of each failed dial to the log and the metrics.
async fn report_outage(link: &Link, log: &mut VoteLog<'_>) -> ! {
    loop {
        let state_changed = link.state_changed.notified();
        if let Some(fault) = link.outage().filter(|_| !link.closed.is_cancelled()) {
            log.report(Some(&fault));
            #[cfg(feature = "metrics")]
            crate::metrics::not_connected(link.route.address());
        }
        state_changed.await;
    }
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

/// Serves an open connection until it ends. Returns the cause, and any connection that replaces it.
async fn serve_connection(
    link: &Arc<Link>,
    session: &Arc<Session>,
    mut dialled: Dialled,
    old_primary: &mut Option<OldPrimary>,
    address: &mut AddressWatch,
    log: &mut VoteLog<'_>,
) -> (Cause, Option<Dialled>) {
    // Unconfirmed releases go before any other command (S7). After a timeout they are retried
    // below.
    let _ = timeout(
        link.timeouts.behind,
        retry_releases(link, session, &link.unconfirmed.all()),
    )
    .await;
    link.mark_connected(session);
    let sender = sender::run(link.clone(), session.clone());
    let mut sender = AbortOnDropHandle::new(tokio::spawn(sender));
    link.owner.listener.on_all_changed();
    let retrying = async {
        loop {
            let _ = timeout(RELEASE_RETRY_INTERVAL, link.unconfirmed.due.notified()).await;
            // Spare a slow server a second copy of each release. The server answers the originals
            // before this `PING`, unless the originals are lost.
            let unconfirmed = link.unconfirmed.all();
            if unconfirmed
                .iter()
                .any(|release| release.late_replies.is_some())
            {
                // The retries notice a broken connection.
                let _ = link.await_reply(ping(&session.connection)).await;
            }
            retry_releases(link, session, &unconfirmed).await;
        }
    };
    let lasting = async {
        sleep(STABLE_CONNECTION).await;
        dialled.dial.succeed();
        pending().await
    };
    let cause = tokio::select! {
        biased;
        () = forward_pushes(link, session, &mut dialled.pushes) => Cause::Closed,
        cause = session.ended.wait() => *cause,
        // Only borrow the handle. Dropping it would abort the sender, which `flush` needs.
        _ = &mut sender => Cause::Broken,
        () = until_unused(link) => {
            flush(link).await;
            Cause::Unused
        }
        cause = upkeep::run(link, session, dialled.login) => cause,
        cause = silence::ping_while_silent(link, session) => cause,
        trial = silence::replacement(link, session) => return (Cause::Silent, Some(trial)),
        trial = address.replacement(link, session) => return (Cause::AddressMoved, Some(trial)),
        never = lasting => never,
        never = retrying => never,
        never = switchover::watch(link, session, old_primary) => never,
        never = report_vote(link, session, log) => never,
    };
    (cause, None)
}

/// Periodically reports to the log whether the master can vote, and to the metrics whether it is
/// connected. A short silence is ignored.
async fn report_vote(link: &Link, session: &Session, log: &mut VoteLog<'_>) -> ! {
    #[cfg(feature = "metrics")]
    let mut connected = None;
    loop {
        let outage = link.outage();
        let is_hung =
            matches!(outage, Some(Fault::Silent { since }) if since >= link.timeouts.behind);
        #[cfg(feature = "metrics")]
        if is_hung == connected.is_some() {
            connected = (!is_hung).then(|| crate::metrics::Connected::begin(link.route.address()));
        }
        let fault = outage.filter(|_| is_hung);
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
                    keys.for_each(|key| link.owner.listener.on_changed(session.without_tag(key)))
                }
                None => {
                    // An error has ended the session, and the next one wakes the holders.
                    let _ = session.confirm_data().await;
                    link.owner.listener.on_all_changed()
                }
            },
            PushKind::Message => {
                let (kind, key) = parse_message(&push);
                // A cluster broadcasts each message, so skip the messages meant for other voters.
                if !key.starts_with(session.tag.as_deref().unwrap_or_default().as_bytes()) {
                    continue;
                }
                let key = session.without_tag(key);
                let listener = &link.owner.listener;
                listener.on_message(kind, key, &mut || leave_queue(link, key));
            }
            _ => {}
        }
    }
    // RESP2 has no pushes, so a disconnection is noticed only by the next command.
    pending().await
}

fn leave_queue(link: &Link, key: &[u8]) {
    link.send_unawaited(&Command::leave(key.into(), link.owner.client_name));
}

/// Resends the unconfirmed releases. A release leaves the list when the server confirms it, or
/// rejects it after the key has expired.
async fn retry_releases(link: &Link, session: &Session, unconfirmed: &[UnconfirmedRelease]) {
    link.drop_overtaken(unconfirmed);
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
        if link.await_reply(kill).await.is_err() {
            return session.end(Cause::Broken);
        }
    }
    let mut are_settled = Vec::from_iter(
        unconfirmed
            .iter()
            .map(UnconfirmedRelease::confirm_if_answered),
    );
    let open = Vec::from_iter((0..unconfirmed.len()).filter(|number| !are_settled[*number]));
    for batch in open.chunks(RELEASE_BATCH) {
        let inbox = Inbox::default();
        let releases = batch.iter().map(|&number| QueuedCommand {
            // A retried release must not remove this client from the lock's wait queue, because
            // another local task may be waiting there by now.
            command: unconfirmed[number].command(Action::ReleaseAndWake(ClientName::NOBODY)),
            reply: ReplyTo::new(&inbox, number),
        });
        link.await_reply(session.exchange(releases.collect())).await;
        let now = Instant::now();
        inbox.read(|number, reply, _| {
            are_settled[number] = match reply {
                Ok(_) => {
                    unconfirmed[number].confirm();
                    true
                }
                Err(Fault::Rejected { .. }) => unconfirmed[number].is_expired(now),
                Err(_) => false,
            };
        });
    }
    link.unconfirmed.remove(&are_settled);
}
