//! Three clients ask for a free lock at the same moment, with `try_once` or `fail_if_busy`, while
//! masters hang or are out of reach.

use std::time::Duration;

use futures::future::join_all;
use redquorum::{LockError, Redlock, Wait};

use crate::support::fleet::Fleet;
use crate::support::kind::Kind;
use crate::support::proxy::{Flow, Proxy};
use crate::support::wait::{eventually, finished};
use crate::support::{self, client};

#[derive(Clone, Copy)]
enum Clients {
    /// Built for each tie.
    New,
    /// Connected since before the master hung.
    Old,
}

async fn tie(clients: &[Redlock], name: &str) {
    let results = join_all(clients.iter().map(|client| client.lock(name).try_once())).await;
    let won = results.iter().filter(|result| result.is_ok());
    let refused = results
        .iter()
        .filter(|result| matches!(result, Err(LockError::Taken { .. })));
    assert_eq!(
        (won.count(), refused.count()),
        (1, 2),
        "{name}: {results:?}"
    );
}

async fn each_tie_has_one_winner(ties: usize, clients: Clients) {
    let mut fleet = Fleet::start(3).await;
    let proxies = fleet.proxies().await;
    for proxy in &proxies {
        proxy.requests(Flow::Delay(Duration::from_millis(2)));
    }
    // Each client is closest to a different master, as in three zones, so votes are often split.
    let zones = [0, 1, 2].map(|zone| {
        let mut urls: Vec<_> = proxies.iter().map(|proxy| proxy.url()).collect();
        urls[zone] = fleet[zone].url();
        // A proxy would keep a socket open for every connection to the hung master.
        urls[0] = fleet[0].url();
        support::builder().masters(urls)
    });
    let old = join_all(zones.clone().map(client::connect)).await;
    fleet[0].stop();
    // One thread serves all clients and proxies. The handshakes of ten ties would keep it busy for
    // half of a round's timeout.
    let concurrent = match clients {
        Clients::New => 1,
        Clients::Old => 10,
    };
    for first in (0..ties).step_by(concurrent) {
        let batch = (first..first + concurrent).map(async |number| {
            let clients = match clients {
                Clients::New => zones.clone().map(client::cold).into(),
                Clients::Old => old.clone(),
            };
            tie(&clients, &format!("tie:{number}")).await
        });
        join_all(batch).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p2_ties_of_new_clients_beside_a_hung_master_have_one_winner() {
    each_tie_has_one_winner(50, Clients::New).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p2_ties_of_old_clients_beside_a_hung_master_have_one_winner() {
    each_tie_has_one_winner(30, Clients::Old).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "long: make test-long"]
async fn long_p2_1000_ties_of_new_clients_have_one_winner_each() {
    each_tie_has_one_winner(1000, Clients::New).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "long: make test-long"]
async fn long_p2_1000_ties_of_old_clients_have_one_winner_each() {
    each_tie_has_one_winner(1000, Clients::Old).await;
}

/// What becomes of a client's connection to the master that it has won.
#[derive(Clone, Copy, Debug)]
enum Grant {
    /// The grant does not arrive, and neither does the release.
    IsLate,
    /// The grant arrives, and then the master is out of reach.
    IsLastReply,
}

/// Client `n` wins master `n`, and loses touch with it for 1.5 s. Returns how many get the lock.
async fn winners_of_tie(kind: Kind, grant: Grant) -> usize {
    let fleet = Fleet::start(3).await;
    let mut paths = Vec::new();
    for _ in 0..3 {
        paths.push(fleet.proxies().await);
    }
    let builder = |paths: &Vec<Proxy>| support::builder().masters(paths.iter().map(Proxy::url));
    let clients = join_all(paths.iter().map(builder).map(client::connect)).await;
    let all = || paths.iter().flatten();
    let own = || (0..3).map(|client| &paths[client][client]);
    let key = kind.key("a");
    all().for_each(|path| path.hold_requests_with(&key));
    for path in own() {
        path.release_held();
        if matches!(grant, Grant::IsLate) {
            path.replies(Flow::Delay(Duration::from_millis(1_500)));
        }
    }
    let answers = join_all(clients.iter().map(|redlock| {
        let mut call = kind.call(redlock, "a").auto_extend();
        call.fail_if_busy = true;
        call.acquire_or_skip(Wait::Forever)
    }));
    let faults = async {
        eventually("each master has granted the lock", async || {
            fleet.get(&key).await.iter().all(Option::is_some)
        })
        .await;
        for path in own() {
            path.requests(Flow::BlackHole);
            if matches!(grant, Grant::IsLastReply) {
                path.refuse().await;
                path.reset();
            }
        }
        all().for_each(Proxy::release_held);
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        for path in own() {
            path.both(Flow::Pass);
            path.accept().await;
        }
    };
    let (answers, ()) = tokio::join!(finished(answers), faults);
    answers.iter().flatten().flatten().count()
}

#[tokio::test]
async fn p4_a_tie_has_a_winner_although_each_request_loses_touch_with_the_master_that_it_has_won() {
    let mut failures = Vec::new();
    for kind in [Kind::Plain, Kind::Fenced, Kind::OneOf, Kind::Once] {
        let grants = [Grant::IsLate, Grant::IsLastReply];
        let winners = join_all(grants.map(|grant| winners_of_tie(kind, grant))).await;
        if winners != [1, 1] {
            failures.push((kind, winners));
        }
    }
    assert_eq!(failures, []);
}
