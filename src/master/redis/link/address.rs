//! Detects that a fixed address (a DNS name or a proxy) has moved to another server, while the old
//! server stays up but refuses writes.
//!
//! Only a new connection shows where the address leads now. The open connection is kept until a new
//! one reaches another server, because reconnecting interrupts commands, and costs a quarantine if
//! `INFO` is forbidden.

use std::future::pending;

use tokio::time::{sleep, timeout};

use crate::master::redis::link::Link;
use crate::master::redis::session::Session;
use crate::master::redis::wire::probe;
use crate::settings::timing::CONFIRM_INTERVAL;

/// Runs until the connection must be replaced, and returns the reason.
pub(crate) async fn watch(link: &Link, session: &Session) -> &'static str {
    if link.discovery.is_some() {
        return pending().await;
    }
    let checks = &link.master_info.address_checks;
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

/// Whether a new connection to the same address reaches another server. False if connecting fails,
/// because reconnecting would then not help.
async fn has_moved(link: &Link, session: &Session) -> bool {
    let Ok((new, ..)) = link.dialer.open(&session.endpoint).await else {
        return false;
    };
    let is_another = async {
        if session.status.generation.is_some() {
            let is_same = link.master_info.is_unchanged(&new, &session.status).await;
            return matches!(is_same, Ok(false));
        }
        // The open connection is asked last, in case its server has just recovered.
        let write = || probe::write(&link.master_info.eligibility.key_prefix, 0);
        new.ask(write()).await.is_ok() && session.connection.ask(write()).await.is_err()
    };
    timeout(link.housekeeping_timeout(), is_another).await == Ok(true)
}
