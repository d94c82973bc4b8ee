//! Requests a check of a fixed address when its primary lacks a replica, because that replica may
//! have been promoted. A primary that nobody demotes shows no other sign of a failover.
//!
//! `schedule.rs` decides when, and `absence.rs` repeats the check while the replica stays away. This
//! file tells them what the connection sees, and takes their steps.

mod absence;
mod schedule;

use std::future::pending;
use std::sync::atomic::Ordering::Relaxed;

use futures::future::OptionFuture;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use self::absence::Absence;
use self::schedule::{Schedule, Step};
use super::Link;
use super::upkeep::until_responsive;
use crate::core::Term;
use crate::master::redis::route::Dial;
use crate::master::redis::session::Session;

/// What one connection knows of its server's replicas. The link's next connection inherits it.
pub(super) struct ReplicaWatch {
    term: Term,
    schedule: Schedule,
    absence: Absence,
}

impl ReplicaWatch {
    pub(super) fn new(link: &Link, session: &Session, dial: &Dial, previous: Option<Self>) -> Self {
        let (now, term) = (Instant::now(), session.server_term());
        let (_, found) = &*session.status.replicas.borrow();
        // A primary that has just taken over has fewer replicas too, but must be spared more dials.
        // One that has only restarted can still be replaced by the replicas that it had before.
        let is_another = previous
            .as_ref()
            .is_some_and(|before| !before.term.is_same(term));
        let has_taken_over = term.is_in_overlap(link.master_info.eligibility.clock.now())
            || term.is_continued() && is_another;
        let before = previous.as_ref().map(|before| before.schedule.seen());
        let (seen, mut absence) = previous
            .as_ref()
            .filter(|_| !(is_another && has_taken_over))
            .map(|before| (before.schedule.seen().clone(), before.absence.clone()))
            .unwrap_or_default();
        let jitter = link.master_info.address_check_jitter();
        let mut schedule = Schedule::new(now, jitter, found, seen);
        absence.record_count(now, found, schedule.seen());
        let is_late = now - dial.began >= link.timeouts.connect;
        if is_late && !has_taken_over && session.status.overlaps.is_some() {
            schedule.record_late_handshake(now, before);
        }
        // The address may have moved while the server kept the handshake waiting.
        schedule.record_hang(now, dial.began);
        Self {
            term,
            schedule,
            absence,
        }
    }

    /// The proof of a switchover may have replaced the term since the handshake.
    pub(super) fn end(self, session: &Session) -> Self {
        let term = session.server_term();
        Self { term, ..self }
    }

    pub(super) async fn run(&mut self, link: &Link, session: &Session) -> ! {
        let can_fail_over = session.status.overlaps.is_some() || self.schedule.seen().listed > 0;
        if link.discovery.is_some() || !can_fail_over {
            pending::<()>().await;
        }
        // A check may become due while the server hangs, so the schedule never waits for a count.
        let count_is_due = Notify::new();
        tokio::select! {
            biased;
            never = self.follow_schedule(link, session, &count_is_due) => never,
            never = count_when_due(link, session, &count_is_due) => never,
        }
    }

    async fn follow_schedule(
        &mut self,
        link: &Link,
        session: &Session,
        count_is_due: &Notify,
    ) -> ! {
        let (status, schedule, absence) = (&session.status, &mut self.schedule, &mut self.absence);
        let mut hangs = status.last_hang.subscribe();
        let mut counts = status.replicas.subscribe();
        let connected = Instant::now();
        let next_recheck = |absence: &Absence| {
            // A check by another connection of this client counts too, and so does one that has failed.
            let last_check = Some(connected)
                .max(link.master_info.last_at_address(status))
                .max(status.address_rechecks.last_requested());
            let jitter = link.master_info.address_check_jitter();
            absence.next_check(last_check, status.connections.load(Relaxed), jitter)
        };
        loop {
            tokio::select! {
                biased;
                Ok(()) = hangs.changed() => if let Some(began) = *hangs.borrow_and_update() {
                    if let Some(dialled) = link.master_info.last_prompt_check() {
                        schedule.record_prompt_check(dialled);
                    }
                    schedule.record_hang(Instant::now(), began);
                },
                Ok(()) = counts.changed() => {
                    let (asked, found) = &*counts.borrow_and_update();
                    schedule.record_count(Instant::now(), *asked, found);
                    absence.record_count(Instant::now(), found, schedule.seen());
                }
                Some(()) = OptionFuture::from(schedule.timeout().map(sleep_until)) => {
                    match schedule.tick(Instant::now()) {
                        Some(Step::Count) => count_is_due.notify_one(),
                        Some(Step::Check { as_of }) => status.address_checks.request_as_of(as_of),
                        None => {}
                    }
                }
                Some(()) = OptionFuture::from(next_recheck(absence).map(sleep_until)) => {
                    if next_recheck(absence).is_some_and(|due| due <= Instant::now()) {
                        status.address_rechecks.request();
                    }
                }
            }
        }
    }
}

async fn count_when_due(link: &Link, session: &Session, is_due: &Notify) -> ! {
    loop {
        is_due.notified().await;
        until_responsive(link).await;
        let polling = link
            .master_info
            .is_unchanged(&session.connection, &session.status);
        // `upkeep.rs` makes the same poll, and acts on a changed server or a broken connection.
        let _ = link.await_reply(polling).await;
    }
}
