//! Handles a connection that gets no replies. Either the server is stalled, and a new connection
//! would be no faster, or the connection is dead without a FIN or RST. `liveness.rs` decides which.

use std::sync::Arc;
use std::time::Duration;

use ::redis::RedisResult;
use tokio::time::Instant;

use super::Link;
use super::liveness::{Event, Liveness, State, Step};
use crate::master::Diagnosis;
use crate::master::redis::route::{Dialled, Priority};
use crate::master::redis::session::{Cause, Session, ping};
use crate::master::redis::wire::protocol::none_if_refused;
use crate::master::redis::wire::{faults, probe};
use crate::runtime::log::{log, text};
use crate::settings::timing::{REDIAL_SILENT_AFTER, reply_timeout};

/// Whenever the connection becomes silent, pings until the server has caught up. Returns only if
/// the connection breaks.
pub(super) async fn ping_while_silent(link: &Link, session: &Session) -> Cause {
    loop {
        link.wait_until(Liveness::is_silent).await;
        let since = link.queue().liveness.silent_since();
        let last_reply = link.queue().liveness.replied_at().min(since);
        if measure_round_trip(link, session).await.is_err() {
            return Cause::Broken;
        }
        log!(
            DEBUG,
            master = text(link.route.address()),
            after = tracing::field::debug(since.elapsed()),
            "it answers again"
        );
        if would_refuse_parked(link)
            && let Some(fault) = link.outage()
        {
            link.queue().parked.refuse(|_| true, &fault);
        }
        link.report(Event::CaughtUp);
        // Notifications may have been missed.
        link.owner.listener.on_all_changed();
        if since.elapsed() >= REDIAL_SILENT_AFTER {
            session.status.record_hang(last_reply);
        }
    }
}

/// Sends `PING` until one is answered in time, and reports how long that `PING` took.
///
/// If a command is unanswered, its reply is awaited instead of a first `PING`, so that its release
/// is the next write. After a client exits, a TLS server executes only two of its pending writes.
async fn measure_round_trip(link: &Link, session: &Session) -> RedisResult<()> {
    let began = Instant::now();
    let is_answered = |liveness: &Liveness| liveness.has_answered_up_to(began);
    let mut took = if is_answered(&link.queue().liveness) {
        ping(&session.connection).await?
    } else {
        link.wait_until(is_answered).await;
        Duration::MAX
    };
    // If the first answer is slow, it may only show how long the server was stalled.
    let usual = reply_timeout(link.queue().liveness.round_trip());
    if took > usual {
        took = ping_again(link, session).await?;
        // A second stall may have delayed this answer, so check it before it fails any attempts.
        if took > usual && would_refuse_parked(link) {
            took = ping_again(link, session).await?;
        }
        while took > link.timeouts.behind {
            took = ping_again(link, session).await?;
        }
    }
    link.report(Event::Measured(took));
    Ok(())
}

/// Reports the answer that has just come, and measures another round trip.
async fn ping_again(link: &Link, session: &Session) -> RedisResult<Duration> {
    link.report(Event::Replied);
    let took = ping(&session.connection).await?;
    link.report(Event::Measured(took));
    Ok(took)
}

fn would_refuse_parked(link: &Link) -> bool {
    let queue = link.queue();
    !queue.parked.is_empty() && queue.liveness.is_too_slow_for_parked()
}

/// Dials trials while the session is silent. Returns a trial connection that has been answered
/// while the session's connection still has not.
pub(super) async fn replacement(link: &Arc<Link>, session: &Session) -> Dialled {
    loop {
        let dial = |priority| try_new_connection(link, session, priority);
        let trial = link.dial_until_success(&[State::Silent], dial).await;
        link.report(Event::TrialAnswered(trial.dial.began.elapsed()));
        tokio::select! {
            biased;
            () = link.wait_until(|liveness| liveness.state() != State::Verifying) => {}
            Step::Replace = link.next_step(&[State::Verifying], false) => return trial,
        }
    }
}

/// Opens a trial connection and probes it with a write, as `CLIENT PAUSE WRITE` stalls only writes.
async fn try_new_connection(
    link: &Arc<Link>,
    session: &Session,
    priority: Priority,
) -> Result<Option<Dialled>, Diagnosis> {
    let Some(dial) = link.begin_dial(&session.endpoint, priority) else {
        return Ok(None);
    };
    let mut trial = link.dialer.open(dial).await?;
    let write = probe::ownership(&link.master_info.eligibility.key_prefix);
    let answer = trial.dial.step(trial.connection.ask(write)).await;
    none_if_refused(answer).map_err(|error| faults::connect_fault(&error))?;
    trial.dial.end();
    Ok(Some(trial))
}
