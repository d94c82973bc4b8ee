//! A request that does not wait gets a free lock from masters that are distant, or on busy cores.

use std::sync::Arc;

use futures::future::join_all;
use futures::{StreamExt, stream};

use super::kind::Kind;
use super::{MS, assert_all_ok, new_client};
use crate::support::fleet::Fleet;
use crate::support::machine::{alone, quiet};
use crate::support::proxy::{Flow, Proxy};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p2_the_first_request_of_a_distant_client_is_granted() {
    let _quiet = quiet().await;
    let fleet = Fleet::start(3).await;
    let proxies = fleet.proxies().await;
    let urls: Vec<_> = proxies.iter().map(Proxy::url).collect();
    for each_way in [20 * MS, 60 * MS] {
        for proxy in &proxies {
            proxy.both(Flow::Delay(each_way));
        }
        let cycles = Kind::ALL.map(async |kind| {
            kind.cycle(&new_client(&urls), &format!("{kind:?}:{each_way:?}"))
                .await
        });
        assert_all_ok(join_all(cycles).await);
    }
    for server in fleet.iter() {
        assert_eq!(server.commandstats("client|kill").await, 0);
    }
}

/// Keeps every core busy until the result is dropped.
fn load_cores() -> Arc<()> {
    let load = Arc::new(());
    for _ in 0..2 * std::thread::available_parallelism().unwrap().get() {
        let load = Arc::downgrade(&load);
        std::thread::spawn(move || {
            while load.strong_count() > 0 {
                std::hint::spin_loop();
            }
        });
    }
    load
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn p2_a_burst_of_requests_on_busy_cores_is_granted() {
    let _alone = alone().await;
    let fleet = Fleet::start(3).await;
    let redlock = new_client(&fleet.urls());
    let _load = load_cores();
    let orders = stream::iter(0..800).map(async |order| {
        Kind::Fenced
            .cycle(&redlock, &format!("order:{order}"))
            .await
    });
    assert_all_ok(orders.buffer_unordered(200).collect::<Vec<_>>().await);
}
