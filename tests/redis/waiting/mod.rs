//! Waiting for a busy lock. How long that takes is checked in `tests/simulation/scenarios/waiting/`.

mod attempts;
mod fair;
pub mod helpers;
mod order;
mod wakeup;

use redquorum::{Redlock, Wait};
use tokio::task::JoinHandle;

use crate::support::call::Call;
use crate::support::fleet::Fleet;
use crate::support::held::Held;
use crate::support::kind::Kind;
use crate::support::time::ms;
use crate::support::wait::{LONG_TTL, finished};

/// A request that shares the masters with those of other kinds, and whose lock never expires.
pub fn call(kind: Kind, redlock: &Redlock) -> Call {
    kind.call(redlock, &format!("{kind:?}")).ttl(LONG_TTL)
}

/// A request whose holder makes this kind wait until it releases.
pub fn rival(kind: Kind, redlock: &Redlock) -> Call {
    let mut call = call(kind, redlock);
    if kind.is_once() || matches!(kind, Kind::Shared | Kind::MinHold) {
        call.kind = Kind::Plain;
    }
    call
}

pub async fn until_queued(fleet: &Fleet, kind: Kind, processes: usize) {
    let queue = kind.queue(&format!("{kind:?}"));
    fleet.wait_until_queued(&queue, processes).await;
}

/// Panics if the request is not served.
pub async fn acquire(call: Call) -> Held {
    finished(call.acquire(Wait::Forever)).await.unwrap()
}

pub fn spawn(call: Call) -> JoinHandle<Held> {
    tokio::spawn(acquire(call))
}
