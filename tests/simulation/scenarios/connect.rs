//! `Builder::connect` returns once a quorum of masters has started and may vote, within the time
//! that `docs/migrating.md` gives.

use redquorum_test_support::rng::Rng;
use tokio::time::sleep;

use super::one_server::with_old_ttl;
use crate::engine::clock::{ms, now};
use crate::engine::harness::{BEGIN, Simulation};
use crate::engine::master::Kept;
use crate::engine::server::Next;
use crate::workload::client;

/// Three clients connect while their masters start one after another, or never. Each then tries
/// once.
#[test]
fn connect_returns_within_11_s_of_a_quorums_start_and_then_one_of_three_is_granted() {
    for seed in 0..3 {
        let mut dice = Rng::of(seed);
        let masters = [1, 3, 5][seed as usize % 3];
        let needed = masters / 2 + 1;
        let configure = [with_old_ttl, std::convert::identity][seed as usize % 2];
        let mut sim = Simulation::of(masters);
        let clients = [0, 1, 2].map(|client| {
            let builder = configure(client::builder(&sim.world, client));
            let delay = dice.millis(200, 1_200);
            sim.start(client, async move |_| {
                sleep(delay).await;
                let redlock = builder.connect().await.unwrap();
                let connected = now() - BEGIN;
                (connected, redlock.lock("a").auto_extend().try_once().await)
            })
        });
        sim.run_until(100);
        sim.world.kill_all();
        let mut starts = Vec::new();
        for master in 0..needed + dice.index(masters - needed + 1) {
            let start = starts.last().unwrap_or(&100) + dice.index(4_000) as u64;
            sim.run_until(start);
            sim.world.masters[master].go_on(&sim.world, Next::Restarted, Kept::Nothing);
            starts.push(start);
        }
        sim.run_until(starts[starts.len() - 1] + 13_000);
        let results = clients.map(|mut client| client.try_recv().unwrap());
        // No client knows of a server before its own start, so `max_pause` counts from then.
        let quorum = ms(starts[needed - 1]);
        let expected = quorum + ms(10_000)..=quorum.max(ms(1_200)) + ms(11_300);
        let mut refusals = Vec::new();
        for (connected, result) in &results {
            assert!(
                expected.contains(connected),
                "seed {seed}: {connected:?}, {starts:?}"
            );
            refusals.extend(result.as_ref().err().map(|error| error.is_busy()));
        }
        assert_eq!(refusals, [true, true], "seed {seed}: {results:?}");
    }
}
