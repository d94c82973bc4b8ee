//! Waiters cost the masters little (P3).

use std::time::Instant;

use futures::future::join_all;
use redquorum::Wait;
use tokio::runtime::RuntimeFlavor::MultiThread;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::harness::on_real_servers;
use crate::support::client::connect;
use crate::support::kind::Kind;
use crate::support::server::Server;
use crate::support::wait::{LIMIT, LONG_TTL, finished, until};
use crate::{assert_none, ms, occupy, prepare};

/// With those that scripts call.
async fn commands(master: &Server) -> u64 {
    let info: redis::InfoDict = master.ask("INFO stats").await;
    info.get("total_commands_processed").unwrap()
}

/// The scripts, reads and writes that clients have sent.
async fn calls(master: &Server) -> u64 {
    master.calls(&["eval", "evalsha", "set"]).await
}

/// Waiters for one lock, with this many names for `once`. Returns what is wrong.
async fn crowd(server: &Server, kind: Kind, count: usize, names: usize) -> Option<(Kind, String)> {
    let builder = server.builder();
    let holder = connect(builder.clone().ttl(LONG_TTL)).await;
    let redlock = connect(builder).await;
    let held = occupy(kind, &holder, "a").await;
    let mut waiters = JoinSet::new();
    for number in 0..count {
        let mut call = prepare(kind, &redlock, "a").await;
        call.run = (number % names).to_string();
        waiters.spawn(call.hold(Wait::Forever, || ()));
    }
    // Each request may cost some commands when it arrives. After that the number of waiters must
    // not matter.
    let mut rates = Vec::new();
    let is_cheap = until(LIMIT, async || {
        let began = Instant::now();
        let before = (calls(server).await, commands(server).await);
        sleep(ms(2_000)).await;
        let after = (calls(server).await, commands(server).await);
        let rate = |count| count as f64 / began.elapsed().as_secs_f64();
        let calls = rate(after.0 - before.0);
        let commands = rate(after.1 - before.1);
        rates.push((calls.round(), commands.round()));
        calls <= 10.0 && commands <= 100.0
    });
    let is_cheap = is_cheap.await;
    assert!(waiters.try_join_next().is_none(), "{kind:?} did not wait");
    drop(held);
    let first = finished(waiters.join_next()).await.unwrap().unwrap();
    assert!(first.is_ok(), "{kind:?}: {first:?}");
    (!is_cheap).then(|| (kind, format!("calls and commands a second: {rates:?}")))
}

/// A ticket is the lock itself, so nobody waits for a holder with one.
#[test]
fn a_hundred_waiters_cost_as_much_as_a_few() {
    let mut cases = Vec::from_iter(Kind::all_but(&[Kind::Resume]).map(|kind| (kind, 1)));
    cases.extend([(Kind::Once, 100), (Kind::OnceUntilSuccess, 100)]);
    on_real_servers(cases.len(), MultiThread, async |fleet| {
        let cases = fleet.iter().zip(cases);
        let crowds = cases.map(|(server, (kind, names))| crowd(server, kind, 100, names));
        assert_none(join_all(crowds).await.into_iter().flatten().collect());
    });
}

#[test]
fn a_thousand_waiters_cost_as_much_as_a_few() {
    let kinds = [Kind::Plain, Kind::Once, Kind::OnceUntilSuccess];
    on_real_servers(kinds.len(), MultiThread, async |fleet| {
        for (server, kind) in fleet.iter().zip(kinds) {
            assert_eq!(crowd(server, kind, 1_000, 1_000).await, None);
        }
    });
}
