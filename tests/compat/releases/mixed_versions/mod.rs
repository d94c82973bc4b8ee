//! The last release's clients beside current ones, on the same masters. Each client is a process of
//! `programs/client/`.

mod acquire;
mod eviction;
mod failover;
mod fencing;
mod listing;
mod once;
mod permits;
mod quarantine;
mod shared;
mod tickets;

use std::time::Duration;

use redquorum::Redlock;
use serde::de::DeserializeOwned;

use crate::TARGET;
use crate::support::process::Process;
use crate::support::server::Server;
use crate::support::wait::{LONG_TTL, finished};
use crate::support::{self, fleet::Fleet, inspect};

const RELEASED: &str = "released";
const CURRENT: &str = "current";
const BOTH_WAYS: [[&str; 2]; 2] = [[RELEASED, CURRENT], [CURRENT, RELEASED]];
const RESOURCE: &str = "stock";
const DEFAULT_TTL: Duration = Duration::from_secs(10);

struct Client(Process);

impl Client {
    fn start(version: &str, fleet: &Fleet) -> Self {
        Self::with_arguments(version, fleet.urls())
    }

    /// A client that observes the restart quarantine for this TTL.
    fn with_quarantine(version: &str, url: String, ttl: Duration) -> Self {
        Self::with_arguments(version, vec![ttl.as_secs().to_string(), url])
    }

    /// A client that would observe the quarantine for `ttl`, but limits it to `max_pause`.
    fn with_max_pause(version: &str, url: String, ttl: Duration, max_pause: Duration) -> Self {
        let ttl = ttl.as_secs().to_string();
        let max_pause = max_pause.as_secs().to_string();
        Self::with_arguments(version, vec![ttl, max_pause, url])
    }

    fn with_arguments(version: &str, arguments: Vec<String>) -> Self {
        let program = format!("{TARGET}/debug/client-{version}");
        let is_built = std::fs::exists(&program).unwrap();
        assert!(is_built, "run scripts/build-released first");
        let arguments = [vec![RESOURCE.to_owned()], arguments].concat();
        Self(Process::start(program, arguments))
    }

    /// The fencing token, if the client holds the lock after this order.
    async fn does(&mut self, order: &str) -> Option<u64> {
        self.answers(order).await
    }

    async fn answers<T: DeserializeOwned>(&mut self, order: &str) -> T {
        self.0.tell(&order).await;
        // A key that was left behind must not pass unnoticed by expiring.
        finished(self.0.answer()).await
    }
}

async fn current(fleet: &Fleet) -> Redlock {
    support::client::connect(fleet.builder().owner("[::1]:80")).await
}

async fn start_both(versions: [&str; 2]) -> (Fleet, [Client; 2]) {
    let fleet = Fleet::start(3).await;
    let clients = versions.map(|version| Client::start(version, &fleet));
    (fleet, clients)
}

async fn info(server: &Server, section: &str, field: &str) -> String {
    inspect::info(&server.url(), section, field).await.unwrap()
}

/// With `LONG_TTL`, only a client that reads the backdated mark gets a lock within the hour.
async fn assert_reads_mark(version: &str, url: String, server: &Server, mark: &str) {
    let backdating = (2 * LONG_TTL).as_micros();
    server.run(&format!("DECRBY {mark} {backdating}")).await;
    let mut newcomer = Client::with_quarantine(version, url, LONG_TTL);
    finished(newcomer.does("lock")).await.unwrap();
}
