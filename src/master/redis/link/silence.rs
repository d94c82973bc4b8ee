//! Handles a connection that gets no replies. Either the server is stalled, and a new connection would be no faster, or the
//! connection is dead without a FIN or RST. So the old connection is replaced only if the server reacts to a new one.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::master::Fault;
use crate::master::redis::link::{Link, State};
use crate::master::redis::session::Session;
use crate::master::redis::wire::probe;
use crate::runtime::mutex::lock;
use crate::timing::{NEEDED_RECONNECT, REPLACE_AFTER, SHORT_TIMEOUT};

/// Reports of unanswered commands on one connection.
#[derive(Default)]
pub(crate) struct Silence {
    /// When to try a new connection; `None` while this one answers.
    replace_at: Mutex<Option<Instant>>,
    reported: Notify,
}

impl Silence {
    /// Reports an unanswered command. The earliest deadline of all reports applies.
    pub(crate) fn report(&self, replace_after: Duration) {
        let at = Instant::now() + replace_after.min(REPLACE_AFTER);
        let mut replace_at = lock(&self.replace_at);
        if replace_at.is_none_or(|earlier| at < earlier) {
            *replace_at = Some(at);
            self.reported.notify_one();
        }
    }

    /// Waits for a reply however long it takes, and reports silence after `limit`.
    pub(crate) async fn await_reply<T>(
        &self,
        limit: Duration,
        reply: impl Future<Output = T>,
    ) -> T {
        let mut reply = pin!(reply);
        loop {
            match timeout(limit, &mut reply).await {
                Ok(reply) => return reply,
                Err(_) => self.report(Duration::ZERO),
            }
        }
    }

    fn replace_at(&self) -> Option<Instant> {
        *lock(&self.replace_at)
    }
}

/// Runs until the connection must be replaced, and returns the reason.
pub(crate) async fn watch(link: &Link, session: &Arc<Session>) -> &'static str {
    loop {
        while session.silence.replace_at().is_none() {
            session.silence.reported.notified().await;
        }
        let since = Instant::now();
        link.backlog.end_silence();
        link.set(State::Silent {
            session: session.clone(),
            since,
        });
        let has_answered = AtomicBool::new(false);
        let measured = session.measure(|| {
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
        tracing::debug!(master = %link.route.address(), after = ?since.elapsed(), "it answers again");
        *lock(&session.silence.replace_at) = None;
        link.mark_connected(session);
        // Notifications may have been missed.
        link.caller.listener.on_all_changed();
    }
}

/// Waits until the server reacts to a new connection while the old one answers nothing. One reply
/// is enough to keep the old connection, because the server may stall again before the next.
async fn until_dead(link: &Link, session: &Session, has_answered: &AtomicBool) {
    while let Some(at) = session.silence.replace_at()
        && timeout_at(at, session.silence.reported.notified())
            .await
            .is_ok()
    {}
    loop {
        let began = Instant::now();
        has_answered.store(false, Relaxed);
        if !reacts_to_new_connection(link, session).await {
            sleep(NEEDED_RECONNECT).await;
            continue;
        }
        // A stall may have just ended, so give the old connection time to reply. Opening the new one took several round trips, which
        // bounds the current latency.
        let usual = session.reply_timeout().min(began.elapsed());
        let grace = SHORT_TIMEOUT.max(usual) + link.backlog.allowance();
        sleep(grace).await;
        if !has_answered.load(Relaxed) && !link.backlog.is_moving(grace) {
            return;
        }
    }
}

/// Whether a new connection is answered or refused in time. It sends a write, because a server may pause only those.
async fn reacts_to_new_connection(link: &Link, session: &Session) -> bool {
    let began = Instant::now();
    match link.dialer.open(&session.endpoint).await {
        Ok((connection, ..)) => {
            let write = connection.ask(probe::ownership(&link.record.eligibility.key_prefix));
            timeout(link.timeouts.connect, write).await.is_ok()
        }
        Err(Fault::Credentials { .. }) => false,
        Err(_) => began.elapsed() < link.timeouts.connect,
    }
}
