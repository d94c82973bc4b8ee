//! Handles a connection that gets no replies. Either the server is stalled, and a new connection
//! would be no faster, or the connection is dead without a FIN or RST. So the old connection is
//! replaced only if the server reacts to a new one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use tokio::time::{Instant, sleep, timeout};

use crate::master::Fault;
use crate::master::redis::link::{Link, LinkState};
use crate::master::redis::session::Session;
use crate::master::redis::wire::probe;
use crate::runtime::log::{log, text};
use crate::settings::timing::{SHORT_TIMEOUT, URGENT_RECONNECT_DELAY};

/// Runs until the connection must be replaced, and returns the reason.
pub(crate) async fn watch(link: &Link, session: &Arc<Session>) -> &'static str {
    loop {
        session.silence.until_reported().await;
        let since = Instant::now();
        link.backlog.end_silence();
        link.set_state(LinkState::Silent {
            session: session.clone(),
            since,
        });
        let has_answered = AtomicBool::new(false);
        let measured = session.measure_round_trip(|| {
            has_answered.store(true, Relaxed);
            link.backlog.end_silence();
        });
        tokio::select! {
            biased;
            answer = measured => if answer.is_err() {
                return "the connection broke";
            },
            () = until_dead(link, session, &has_answered) => {
                return "the connection was silent, though a new one was not";
            }
            never = link.backlog.measure_silence() => never,
        }
        log!(
            DEBUG,
            master = text(link.route.address()),
            after = tracing::field::debug(since.elapsed()),
            "it answers again"
        );
        session.silence.clear();
        link.mark_connected(session);
        // Notifications may have been missed.
        link.caller.listener.on_all_changed();
    }
}

/// Waits until the server reacts to a new connection while the old one answers nothing. One reply
/// is enough to keep the old connection, because the server may stall again before the next.
async fn until_dead(link: &Link, session: &Session, has_answered: &AtomicBool) {
    session.silence.until_redial_is_due().await;
    loop {
        let began = Instant::now();
        has_answered.store(false, Relaxed);
        if !reacts_to_new_connection(link, session).await {
            sleep(URGENT_RECONNECT_DELAY).await;
            continue;
        }
        // A stall may have just ended, so give the old connection time to reply. Opening the new
        // one took several round trips, which bounds the current latency.
        let usual = session.reply_timeout().min(began.elapsed());
        let grace = SHORT_TIMEOUT.max(usual) + link.backlog.time_to_execute();
        sleep(grace).await;
        if !has_answered.load(Relaxed) && !link.backlog.is_busy_but_replying(grace) {
            return;
        }
    }
}

/// Whether a new connection is answered or refused in time. The probe is a write, because
/// `CLIENT PAUSE WRITE` stalls only writes.
async fn reacts_to_new_connection(link: &Link, session: &Session) -> bool {
    let began = Instant::now();
    match link.dialer.open(&session.endpoint).await {
        Ok((connection, ..)) => {
            let write = connection.ask(probe::ownership(&link.master_info.eligibility.key_prefix));
            timeout(link.timeouts.connect, write).await.is_ok()
        }
        Err(Fault::Credentials { .. }) => false,
        Err(_) => began.elapsed() < link.timeouts.connect,
    }
}
