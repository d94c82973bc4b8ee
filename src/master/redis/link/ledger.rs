//! Background work on a server's ledger: keeping it in use, removing expired copies, and sampling
//! the ledgers of a sharded server. `check_server` in `upkeep.rs` deals with errors of the connection.

use std::future::pending;
use std::sync::atomic::Ordering::Relaxed;

use tokio::time::{Instant, sleep};

use super::upkeep::until_responsive;
use crate::master::redis::link::Link;
use crate::master::redis::session::{Cause, Session};
use crate::runtime::random;
use crate::settings::timing::{CONFIRM_INTERVAL, INFO_POLL_INTERVAL, SHORTEST_SWEEP_PAUSE};

/// After a sweep, the server gets this many times as long for other work.
const PAUSE_PER_SWEEP: u32 = 20;

/// Returns if the ledger is lost.
pub(super) async fn run(link: &Link, session: &Session) -> Cause {
    if session.master_info.eligibility.only_looks {
        return pending().await;
    }
    tokio::select! {
        biased;
        cause = keep_in_use(link, session) => cause,
        cause = sweep(link, session) => cause,
        cause = sample(link, session) => cause,
    }
}

/// Reads a ledger that the server can evict, so that it counts as recently used. Otherwise a busy
/// cache could evict each new ledger before its quarantine is over, and would never grant a lock.
async fn keep_in_use(link: &Link, session: &Session) -> Cause {
    let ledger = &session.status.ledger;
    while ledger.is_evictable() {
        sleep(CONFIRM_INTERVAL).await;
        until_responsive(link).await;
        let reading = ledger.is_still_there(&session.connection);
        if let Ok(false) = link.await_reply(reading).await {
            return Cause::Changed;
        }
    }
    pending().await
}

/// Removes expired copies for as long as there seem to be more. All clients may do so at once, so
/// the pauses grow with their number.
async fn sweep(link: &Link, session: &Session) -> Cause {
    let ledger = &session.status.ledger;
    let prefix = &session.master_info.eligibility.key_prefix;
    let mut slot = None;
    loop {
        ledger.sweep_is_due.notified().await;
        until_responsive(link).await;
        let began = Instant::now();
        let slot = slot.get_or_insert_with(|| random::number() as u16);
        let sweeping = ledger.sweep(&session.connection, prefix, slot);
        if let Ok(true) = link.await_reply(sweeping).await {
            let work = began.elapsed().saturating_sub(session.round_trip);
            let pause = SHORTEST_SWEEP_PAUSE.max(PAUSE_PER_SWEEP * work);
            let clients = ledger.clients.load(Relaxed).max(1);
            sleep(pause.saturating_mul(clients).min(INFO_POLL_INTERVAL)).await;
            ledger.sweep_is_due.notify_one();
        }
    }
}

async fn sample(link: &Link, session: &Session) -> Cause {
    let room = &session.status.ledger.room;
    let prefix = &session.master_info.eligibility.key_prefix;
    loop {
        room.sample_is_due.notified().await;
        until_responsive(link).await;
        let _ = link
            .await_reply(room.sample(&session.connection, prefix))
            .await;
    }
}
