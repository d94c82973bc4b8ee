//! Requests a check of a fixed address when its primary has lost a replica, because that replica may
//! have been promoted. A primary that nobody demotes shows no other sign of a failover.
//!
//! The client must leave such a primary within the overlap of 15 s. But replicas also restart and
//! stall, and then a healthy primary gets the checks of all clients. So the checks are spread out,
//! except after a hang, during which most of the overlap may have passed.

use std::future::pending;

use futures::FutureExt;
use tokio::time::{Instant, sleep};

use super::Link;
use super::upkeep::until_responsive;
use crate::core::Term;
use crate::master::redis::route::Dial;
use crate::master::redis::server_info::Replicas;
use crate::master::redis::session::Session;
use crate::settings::timing::{ADDRESS_RECHECK_PAUSE, REPLICA_SILENT_AFTER};

pub(super) async fn watch(link: &Link, session: &Session) -> ! {
    let status = &session.status;
    if link.discovery.is_some() || status.overlaps.is_none() {
        pending::<()>().await;
    }
    let mut next_recheck = Instant::now();
    let mut hangs = status.last_hang.subscribe();
    let mut last_hang_ended = None;
    loop {
        let known = status.replicas.borrow().clone();
        tokio::select! {
            biased;
            // Several commands may report the same hang.
            () = hangs.wait_for(|began| began.is_some() && *began >= last_hang_ended).map(drop) => {
                last_hang_ended = Some(Instant::now());
                let found = count_after_hang(link, session, known.live).await;
                if found.lack_one_of(&known) {
                    status.address_checks.request();
                } else if found.live < found.most && next_recheck <= Instant::now() {
                    // A replica that was lost earlier may have been promoted only now.
                    next_recheck = Instant::now() + ADDRESS_RECHECK_PAUSE;
                    status.address_checks.request();
                }
            }
            () = review_next_poll(link, session, &known) => {}
        }
    }
}

/// A replica that has closed its connection is missing at once. But one that is cut off seems live
/// at first, because the server has only just read its last acknowledgement.
async fn count_after_hang(link: &Link, session: &Session, expected: u64) -> Replicas {
    let found = count(link, session).await;
    if found.listed < expected {
        return found;
    }
    sleep(REPLICA_SILENT_AFTER).await;
    count(link, session).await
}

/// If the next periodic `INFO` lacks a replica, requests a check after a random pause. None is needed
/// if the replica is back by then.
async fn review_next_poll(link: &Link, session: &Session, known: &Replicas) {
    let mut polls = session.status.replicas.subscribe();
    polls.changed().await.expect("the session has the sender");
    if !polls.borrow().lack_one_of(known) {
        return;
    }
    let noticed = Instant::now();
    sleep(link.master_info.address_check_pause()).await;
    if count(link, session).await.lack_one_of(known) {
        session.status.address_checks.request_as_of(noticed);
    }
}

async fn count(link: &Link, session: &Session) -> Replicas {
    until_responsive(link).await;
    let polling = link
        .master_info
        .is_unchanged(&session.connection, &session.status);
    // `upkeep.rs` makes the same poll, and acts on a changed server or a broken connection.
    let _ = link.await_reply(polling).await;
    session.status.replicas.borrow().clone()
}

/// Treats a slow handshake as a hang, during which the address may have moved. `previous` has the
/// term and the highest number of replicas that the link's last connection saw, if there was one.
/// That number still counts if the server is the same.
pub(super) fn check_after_handshake(
    link: &Link,
    session: &Session,
    dial: &Dial,
    previous: Option<(Term, u64)>,
) {
    let status = &session.status;
    let term = session.server_term();
    if let Some((_, most)) = previous.filter(|(before, _)| before.is_same(term)) {
        status
            .replicas
            .send_modify(|replicas| replicas.most = replicas.most.max(most));
    }
    if dial.began.elapsed() < link.timeouts.connect || status.overlaps.is_none() {
        return;
    }
    // A primary that has just taken over has fewer replicas too, but must be spared more dials.
    let has_taken_over = term.is_in_overlap(link.master_info.eligibility.clock.now())
        || term.is_continued() && previous.is_some_and(|(before, _)| !before.is_same(term));
    let listed = status.replicas.borrow().listed;
    if !has_taken_over && previous.is_none_or(|(_, before)| listed < before) {
        status.address_checks.request();
    } else {
        status.record_hang(dial.began);
    }
}
