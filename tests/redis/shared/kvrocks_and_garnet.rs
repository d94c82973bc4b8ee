//! Servers whose `SET NX` succeeds although the key has another type: Kvrocks and Garnet.

use std::process::Stdio;

use redquorum::{Builder, Risk, Wait};
use tokio::process::Command;

use crate::support::client::{cold, connect, patient, until_health};
use crate::support::fleet::Fleet;
use crate::support::imitation::Imitation;
use crate::support::port::Port;
use crate::support::server::Server;
use crate::support::wait::{LONG_TTL, finished};
use crate::support::{self, inspect};

fn accepting() -> Builder {
    let builder = support::builder().accept_risk(Risk::Atomicity);
    builder.accept_risk(Risk::Identity)
}

async fn assert_grants_only_exclusive_locks(url: &str) {
    let builder = patient(accepting().masters([url]));
    // The first request of a new client is queued before the server is known.
    for redlock in [cold(builder.clone()), connect(builder).await] {
        let reading = redlock.lock("a").shared().wait(Wait::Forever);
        let refused = finished(reading).await.unwrap_err();
        assert!(refused.is_permanent(), "{refused}");
        assert_contains!(refused, "no read locks");
        assert!(inspect::keys(url).await.is_empty());

        let guard = redlock.lock("a").await.unwrap();
        assert!(redlock.lock("a").try_once().await.unwrap_err().is_busy());
        guard.release().await.unwrap();
        let warnings = redlock.masters().await.warnings().join("\n");
        assert_contains!(warnings, "can destroy a hash");
    }
}

#[tokio::test]
async fn such_a_server_grants_no_read_lock_and_has_a_warning() {
    for imitation in [Imitation::KVROCKS, Imitation::GARNET] {
        let server = Server::start().await;
        let address = imitation.in_front_of(server.addr()).await;
        assert_grants_only_exclusive_locks(&format!("redis://{address}")).await;
    }
}

#[tokio::test]
async fn a_quorum_of_other_masters_grants_and_extends_a_read_lock() {
    let fleet = Fleet::start(3).await;
    let mut urls = fleet.urls();
    urls[0] = format!(
        "redis://{}",
        Imitation::KVROCKS.in_front_of(fleet[0].addr()).await
    );
    let redlock = connect(patient(accepting().masters(urls))).await;
    let share = redlock.lock("a").shared().await.unwrap();
    share.extend(LONG_TTL).await.unwrap();
    redlock.settled().await;
    assert!(fleet[0].keys().await.is_empty());
    share.release().await.unwrap();
}

#[tokio::test]
#[ignore = "needs Kvrocks: make test-long"]
async fn long_real_kvrocks_grants_no_read_lock() {
    let program = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/target/servers/kvrocks-2.14/bin/kvrocks"
    );
    let (port, data) = (Port::reserve(), tempfile::tempdir().unwrap());
    let mut kvrocks = Command::new(program);
    kvrocks.args(["--bind", "127.0.0.1", "--port", &port.number().to_string()]);
    kvrocks.arg("--dir").arg(data.path()).stdout(Stdio::null());
    let _running = kvrocks
        .kill_on_drop(true)
        .spawn()
        .expect("Kvrocks is installed");
    let url = format!("redis://127.0.0.1:{}", port.number());
    let observer = cold(accepting().masters([&url]));
    until_health(&observer, |states| states.voting() == 1).await;
    assert_grants_only_exclusive_locks(&url).await;
}
