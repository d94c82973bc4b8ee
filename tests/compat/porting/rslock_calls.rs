//! The ports of rslock's `lock` and `acquire` in `docs/migrating.md`, with the recipe's builder.

use std::time::Duration;

use redquorum::{Guard, LockError, Redlock, Wait};
use rslock::LockManager;
use tokio::time::sleep;

use crate::ports::guard;
use crate::support::server::Server;
use crate::support::wait::finished;

const OLD_TTL: Duration = Duration::from_secs(60);

/// Makes a test of a call that the page shows.
macro_rules! port {
    ($name:ident, $request:ident => $call:expr) => {
        #[tokio::test]
        async fn $name() {
            let page = include_str!("../../../docs/migrating.md");
            let call: String = stringify!($call).split_whitespace().collect();
            assert!(page.contains(&format!("| `{call}`")), "{call}");
            finished(assert_outlasts_faults(async |redlock, key| {
                let $request = redlock.lock(key).ttl(OLD_TTL);
                $call
            }))
            .await;
        }
    };
}

port!(a_lock_that_skips_outlasts_faults, request => request.fail_if_busy().await);
port!(a_lock_that_retries_outlasts_faults, request => request.await);
port!(acquire_outlasts_faults,
    request => request.wait(Wait::Forever).max_outage(Duration::from_secs(60)).await);

/// The port gets locks on a new server, in a stall and after an empty restart. Its first lock
/// survives both faults, and still keeps rslock out.
async fn assert_outlasts_faults(port: impl AsyncFn(&Redlock, &str) -> Result<Guard, LockError>) {
    let mut server = Server::start().await;
    let redlock = guard::builder()
        .masters([server.url()])
        .connect()
        .await
        .unwrap();
    let held = port(&redlock, "held").await.unwrap();

    server.stop();
    let stalling = async {
        sleep(Duration::from_secs(3)).await;
        server.cont();
    };
    let (in_stall, ()) = tokio::join!(port(&redlock, "in a stall"), stalling);
    drop(in_stall.unwrap());

    server.restart().await;
    drop(port(&redlock, "after a restart").await.unwrap());

    let old = LockManager::new(vec![server.url()]);
    let refused = old.lock("held".as_bytes(), OLD_TTL).await;
    assert!(matches!(refused, Err(rslock::LockError::Unavailable)));
    held.release().await.unwrap();
    old.lock("held".as_bytes(), OLD_TTL).await.unwrap();
}
