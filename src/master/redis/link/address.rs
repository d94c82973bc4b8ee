//! Follows a fixed address away from a server that stays up, but refuses writes.
//!
//! Only a new connection shows where the address leads now. The open one is kept until that is
//! another server: reconnecting interrupts commands, and costs a quarantine without `INFO`.

use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tokio::time::{sleep, timeout};

use crate::master::redis::link::Link;
use crate::master::redis::session::Session;
use crate::master::redis::wire::probe;
use crate::master::redis::wire::server_error::ServerError;
use crate::timing::CONFIRM_INTERVAL;

/// Counts the requests to check a master's address. All connections to the master share it, because
/// the one that extends locks may never meet a refusal itself.
#[derive(Default)]
pub(crate) struct AddressChecks(AtomicU64);

impl AddressChecks {
    fn request(&self) {
        self.0.fetch_add(1, Relaxed);
    }

    fn requested(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// Requests a check if the error may apply to every lock, and does not end the connection anyway.
pub(crate) fn note_refusal(session: &Session, error: ServerError) {
    let is_general = match error {
        ServerError::Busy
        | ServerError::DeniedCommand
        | ServerError::Loading
        | ServerError::Misconf
        | ServerError::OutOfMemory
        | ServerError::Other => true,
        // Where failovers are expected, `upkeep` decides: a new primary lacks replicas at first.
        ServerError::NoReplicas => session.status.overlaps.is_none(),
        _ => false,
    };
    if is_general {
        session.record.address_checks.request();
    }
}

/// Runs until the connection must be replaced, and returns the reason.
pub(crate) async fn watch(link: &Link, session: &Session) -> &'static str {
    if link.discovery.is_some() {
        return pending().await;
    }
    let checks = &link.record.address_checks;
    let mut handled = checks.requested();
    loop {
        sleep(CONFIRM_INTERVAL).await;
        let requested = checks.requested();
        if requested != handled && has_moved(link, session).await {
            // The other connections may have made their last check before the move.
            checks.request();
            return "it refused writes, and its address leads to another server now";
        }
        handled = requested;
    }
}

/// False if the new connection fails, because it would be no better than the open one.
async fn has_moved(link: &Link, session: &Session) -> bool {
    let Ok((new, ..)) = link.dialer.open(&session.endpoint).await else {
        return false;
    };
    let is_another = async {
        if session.status.generation.is_some() {
            let is_same = link.record.is_unchanged(&new, &session.status).await;
            return matches!(is_same, Ok(false));
        }
        // The open connection is asked last, in case its server has just recovered.
        let write = || probe::write(&link.record.eligibility.key_prefix, 0);
        new.ask(write()).await.is_ok() && session.connection.ask(write()).await.is_err()
    };
    timeout(link.internal_timeout(), is_another).await == Ok(true)
}
