//! Masters that evict keys lose nothing (S29), and a flush counts as a restart (S13, S20).

mod bound;
mod readers;

use std::time::Duration;

use redquorum::{Outcome, Wait};
use redquorum_test_support::kind::{DAY, Kind};
use tokio::time::sleep;

use super::random_seeds::Campaign;
use crate::engine::clock::{ms, now};
use crate::engine::failover::FIRST_SEED;
use crate::engine::harness::{BEGIN, Simulation, dials, kinds, setting};
use crate::engine::runner::{self, EVICTING};
use crate::engine::server::Policy;
use crate::engine::server::store::Value;
use crate::workload::setting::{Planted, Setting};

fn cache(masters: usize, policy: Policy) -> Simulation {
    Simulation::new(cache_setting(masters, policy))
}

fn cache_setting(masters: usize, policy: Policy) -> Setting {
    Setting {
        policy,
        clients: 4,
        has_two_sets: true,
        ..setting(masters)
    }
}

/// All promises of the random seeds hold as if nothing were evicted.
#[test]
fn s29_the_first_seeds_are_sound_on_masters_that_keep_evicting() {
    // A key is evicted whenever it is put back, while its extension lacks a quorum.
    let restless = [39, 141, 453];
    // A key is evicted, and released in the last millisecond of its life.
    let last_moment = [410];
    let seeds = (0..12)
        .chain(restless)
        .chain(last_moment)
        .chain(FIRST_SEED..FIRST_SEED + 4);
    Campaign::on_all_cores(seeds.map(|seed| EVICTING + seed)).assert_sound();
}

#[test]
fn s29_eviction_without_a_ledger_is_found() {
    let run = |seed| runner::run(EVICTING + seed, Planted::DeniedEviction, false);
    assert!((0..3).any(|seed| run(seed).broken.is_some()));
}

#[derive(Clone, Copy, Debug)]
enum Loss {
    Eviction(Policy),
    Flush(Policy),
    /// `CLIENT TRACKING` is disabled.
    UnreportedFlush(Policy),
}

impl Loss {
    fn simulation(self, masters: usize, holder_accepts: bool) -> Simulation {
        let (Self::Eviction(policy) | Self::Flush(policy) | Self::UnreportedFlush(policy)) = self;
        let sim = Simulation::new(Setting {
            accepting_eviction: usize::from(holder_accepts),
            ..cache_setting(masters, policy)
        });
        for master in &sim.world.masters {
            master.server().options.no_tracking = matches!(self, Self::UnreportedFlush(_));
        }
        sim
    }

    fn strike(self, sim: &Simulation) {
        for master in &sim.world.masters {
            match self {
                Self::Eviction(_) => master.evict(&sim.world, |_| true),
                Self::Flush(_) | Self::UnreportedFlush(_) => master.flush(&sim.world, true),
            }
        }
    }
}

const LOSSES: [Loss; 6] = [
    Loss::Eviction(Policy::Volatile),
    Loss::Eviction(Policy::Hidden),
    Loss::Eviction(Policy::AllKeys),
    Loss::Flush(Policy::NoEviction),
    Loss::Flush(Policy::Volatile),
    Loss::UnreportedFlush(Policy::Volatile),
];

/// Client 0 holds a lock of each kind. Client 1 runs already and client 2 starts after the loss, and
/// both keep asking for those locks. Under `allkeys-*`, a minimum hold needs a holder that accepts
/// the risk.
fn assert_kept(loss: Loss, masters: usize, at: u64, holder_accepts: bool) {
    let mut sim = loss.simulation(masters, holder_accepts);
    let refuses_holds = matches!(loss, Loss::Eviction(Policy::AllKeys)) && !holder_accepts;
    let is_refused = move |kind| refuses_holds && kind == Kind::MinHold;
    let kinds = move || kinds().filter(move |kind| !kind.is_once() && !is_refused(*kind));
    let end = at + 14_000;
    let mut losses = sim.start(0, async move |redlock| {
        let mut all = Vec::new();
        for kind in kinds() {
            let call = kind.call(redlock, &format!("{kind:?}"));
            all.push((kind, call.acquire(Wait::Forever).await.unwrap()));
        }
        sleep(BEGIN + ms(end) - now()).await;
        let losses = all
            .iter()
            .filter_map(|(kind, held)| Some((*kind, held.lease().loss()?)));
        losses.collect::<Vec<_>>()
    });
    let rival = move |sim: &mut Simulation, client| {
        sim.start(client, async move |redlock| {
            sleep((BEGIN + ms(at)).saturating_sub(now())).await;
            let mut granted = Vec::new();
            while now() < BEGIN + ms(end - 1_000) {
                for kind in kinds() {
                    let call = kind.rival().call(redlock, &format!("{kind:?}"));
                    granted.extend(call.acquire(Wait::No).await.ok().map(|_| kind));
                }
                sleep(ms(700)).await;
            }
            granted
        })
    };
    let running = rival(&mut sim, 1);
    sim.run_until(at);
    loss.strike(&sim);
    let new = rival(&mut sim, 2);
    sim.run_until(end + 100);
    let case = format!("{loss:?} of {masters} at {at} ms, accepted: {holder_accepts}");
    for mut granted in [running, new] {
        assert_eq!(granted.try_recv().unwrap(), [], "{case}");
    }
    assert_eq!(losses.try_recv().unwrap(), [], "{case}");
}

#[test]
fn s29_every_kind_keeps_its_one_holder_through_an_eviction_or_a_flush() {
    for loss in LOSSES {
        assert_kept(loss, 1, 3_000, false);
        assert_kept(loss, 5, 1_000, false);
    }
    assert_kept(Loss::Eviction(Policy::AllKeys), 1, 3_000, true);
    assert_kept(Loss::Eviction(Policy::AllKeys), 5, 1_000, true);
}

/// The holder can't put its key back, so only the quarantine protects its lease.
#[test]
fn s13_a_lock_that_expires_is_not_granted_again_within_its_lease() {
    for loss in LOSSES {
        for is_new in [false, true] {
            let mut sim = loss.simulation(1, false);
            sim.start(0, async |redlock| {
                std::mem::forget(redlock.lock("a").ttl(ms(10_000)).await.unwrap());
            });
            let rival = |sim: &mut Simulation| {
                sim.start(1, async |redlock| {
                    sleep((BEGIN + ms(100)).saturating_sub(now())).await;
                    let _guard = redlock.lock("a").await.unwrap();
                    now() - BEGIN
                })
            };
            let running = (!is_new).then(|| rival(&mut sim));
            sim.run_until(99);
            sim.world.delay(0, 0, ms(60_000));
            loss.strike(&sim);
            let mut granted = running.unwrap_or_else(|| rival(&mut sim));
            sim.run_until(13_000);
            let granted = granted.try_recv().unwrap();
            assert!(granted > ms(9_900), "{loss:?}, {is_new}: {granted:?}");
        }
    }
}

/// The time that a new client needs for a free lock.
fn time_for_free_lock(sim: &mut Simulation, client: usize, at: u64) -> Duration {
    sim.run_until(at);
    let mut granted = sim.start(client, async |redlock| {
        redlock.lock("free").await.unwrap().release().await.unwrap();
        now() - BEGIN
    });
    sim.run_until(at + 12_000);
    granted.try_recv().unwrap() - ms(at)
}

#[test]
fn p2_a_full_cache_grants_a_free_lock_at_once_apart_from_one_first_quarantine() {
    for policy in [Policy::Volatile, Policy::Hidden, Policy::AllKeys] {
        let mut sim = cache(1, policy);
        let turn_over = |sim: &Simulation| {
            sim.world.masters[0].plant("cached", "value");
            sim.world.masters[0].evict(&sim.world, |key| key == b"cached");
        };
        sim.world.masters[0].run("DEL {ledger-0}:since");
        turn_over(&sim);
        let first = time_for_free_lock(&mut sim, 0, 0);
        assert_eq!(
            first > ms(100),
            policy != Policy::Volatile,
            "{policy:?}: {first:?}"
        );
        turn_over(&sim);
        let second = time_for_free_lock(&mut sim, 1, 12_000);
        assert!(second < ms(100), "{policy:?}: {second:?}");
    }
}

#[test]
fn p5_a_flush_of_another_database_costs_no_dial_and_no_pause() {
    let mut sim = cache(1, Policy::NoEviction);
    let mut granted = sim.start(0, async |redlock| {
        sleep(ms(1_000)).await;
        redlock.lock("a").try_once().await.map(drop)
    });
    sim.run_until(999);
    dials(&sim);
    sim.world.masters[0].flush(&sim.world, false);
    sim.run_until(7_000);
    granted.try_recv().unwrap().unwrap();
    assert_eq!(dials(&sim), 0);
    assert!(time_for_free_lock(&mut sim, 1, 7_000) < ms(100));
}

/// Without a report, and without a script that checks the ledger, only the poll finds the flush.
#[test]
fn s13_an_unreported_flush_is_found_within_five_seconds() {
    let loss = Loss::UnreportedFlush(Policy::NoEviction);
    let mut sim = loss.simulation(1, false);
    let mut refused = sim.try_once_after(5_200);
    sim.run_until(100);
    loss.strike(&sim);
    sim.run_until(6_000);
    let error = refused.try_recv().unwrap().unwrap_err();
    assert!(error.to_string().contains("quarantine"), "{error}");
}

#[test]
fn s25_a_job_is_not_repeated_after_its_marker_was_evicted() {
    for masters in [1, 5] {
        let mut sim = cache(masters, Policy::Volatile);
        for (client, expected) in [(0, Outcome::Ran(())), (1, Outcome::AlreadyRan)] {
            let mut outcome = sim.start(client, async |redlock| {
                let job = redlock.lock("job").once("x", DAY);
                job.run(async |_| Ok::<_, redquorum::HoldError>(())).await
            });
            sim.run_until(1_000 * (client as u64 + 1));
            assert_eq!(outcome.try_recv().unwrap().unwrap(), expected);
            Loss::Eviction(Policy::Volatile).strike(&sim);
        }
    }
}

#[test]
fn the_ledger_shrinks_again_after_a_crash() {
    let members = |sim: &Simulation| {
        let server = sim.world.masters[0].server();
        match &server.store.get(b"{ledger-0}:since", 0).unwrap().value {
            Value::Set(set) => set.in_order().len(),
            other => panic!("{other:?}"),
        }
    };
    let mut sim = cache(1, Policy::Volatile);
    sim.start(0, async |redlock| {
        for (number, kind) in [Kind::Plain, Kind::Shared, Kind::Fenced]
            .repeat(20)
            .into_iter()
            .enumerate()
        {
            let call = kind.call(redlock, &number.to_string()).ttl(ms(5_000));
            std::mem::forget(call.acquire(Wait::No).await.unwrap());
        }
    });
    sim.run_until(1_000);
    assert!(members(&sim) > 120);
    sim.run_until(12_000);
    assert_eq!(members(&sim), 1);
}

/// The cache evicts a key that nobody has used for a second and a half.
#[test]
fn p2_a_cache_that_turns_over_within_seconds_grants_a_lock() {
    let mut sim = cache(1, Policy::AllKeys);
    sim.world.masters[0].plant("cached", "value");
    Loss::Eviction(Policy::AllKeys).strike(&sim);
    let mut granted = sim.start(0, async |redlock| redlock.lock("a").await.map(drop));
    let mut uses = 0;
    for step in 1..=10 {
        sim.run_until(step * 1_500);
        let before = std::mem::replace(&mut uses, sim.lines(&["{ledger-0}"]).len());
        if uses == before {
            Loss::Eviction(Policy::AllKeys).strike(&sim);
        }
    }
    granted.try_recv().unwrap().unwrap();
}
