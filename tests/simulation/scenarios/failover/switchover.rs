//! Failovers that look like a switchover but for one condition of its proof (S27).
//!
//! Each keeps the lock to one holder. When the servers hide what is wrong, which switches that
//! condition off, there are two.

use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt;
use redquorum::{Fault, Retry, Wait};
use redquorum_test_support::kind::{DAY, Kind as CallKind};
use tokio::time::{sleep, timeout};

use crate::checks::leases::Relied;
use crate::engine::clock::{ms, now};
use crate::engine::failover::FIRST_SEED;
use crate::engine::master::{Kept, Master, Skew};
use crate::engine::network::Health;
use crate::engine::scheduler::Scheduler;
use crate::engine::server::Next;
use crate::engine::world::World;
use crate::scenarios::connections_of;
use crate::workload::failover_client;
use crate::workload::failover_plan::{Route, SERVERS};
use crate::workload::lock_spec::{Kind, LockSpec};
use crate::workload::setting::{CLOCK_ORIGIN, DEFAULT_TTL, Planted, Setting};

const BEFORE: Duration = ms(2_000);
const FAILOVER: Duration = ms(3_000);
const AFTER: Duration = ms(3_100);

/// Longer than any pause.
const LATER: Duration = ms(27_000);

const OLD: usize = 0;
const NEW: usize = 1;
const SIBLING: usize = 2;

struct Group {
    world: Rc<World>,
    scheduler: Scheduler,
}

type Outcome = Result<(), String>;

impl Group {
    /// Three servers behind one address. The clock of the next primary is ahead by `lead`.
    fn new(lead: Duration) -> Self {
        let mut settings = (FIRST_SEED..).map(|seed| Setting::of_failover(seed, Planted::Nothing));
        let mut setting = settings
            .find(|setting| {
                let plan = setting.group.as_ref().unwrap();
                plan.route == Route::Endpoint && !plan.needs_replica && !setting.old
            })
            .unwrap();
        setting.latency = (ms(1), ms(1));
        setting.skews.fill(Skew {
            offset: CLOCK_ORIGIN,
            parts_per_million: 0,
        });
        setting.skews[NEW].offset += lead;
        let (world, scheduler) = Scheduler::of(setting, false);
        world.masters[OLD].set_replicas(SERVERS as u32 - 1);
        for replica in &world.masters[NEW..SERVERS] {
            replica.take_ids(&world.masters[OLD]);
            replica.demote();
        }
        Self { world, scheduler }
    }

    fn server(&self, number: usize) -> &Master {
        &self.world.masters[number]
    }

    /// Starts a client that connects now, asks for the lock at `from`, and keeps it for its TTL.
    fn client(&mut self, client: usize, resource: &'static str, from: Duration, wait: Wait) {
        let world = self.world.clone();
        self.scheduler.start(client, async move {
            let redlock = failover_client::redlock(&world, client);
            redlock.masters().await;
            sleep(from.saturating_sub(now())).await;
            let Ok(guard) = redlock.lock(resource).ttl(DEFAULT_TTL).wait(wait).await else {
                return;
            };
            let spec = LockSpec::of(resource.to_owned(), Kind::Alone, DEFAULT_TTL);
            let _relied = Relied::on(&world, client, &spec, guard.lease());
            world.served.update(|count| count + 1);
            pending().await
        });
    }

    /// Starts client 0, which asks for the lock at `from`, and its rival, which asks after the
    /// failover. Runs until the failover.
    fn begin(&mut self, from: Duration) -> Outcome {
        self.client(0, "r", from, Wait::Forever);
        self.client(1, "r", AFTER + ms(200), Wait::Forever);
        self.run_until(FAILOVER)
    }

    fn run_until(&mut self, time: Duration) -> Outcome {
        self.scheduler.run_until(time)
    }

    /// Promotes a replica that has the writes until `then`.
    fn promote(&self, server: usize, then: Duration) {
        self.server(server)
            .promote(&self.world, self.server(OLD), then);
    }

    fn follow(&self, server: usize, primary: usize) {
        self.server(server).demote();
        self.server(server).take_ids(self.server(primary));
    }

    fn route(&self, clients: &[usize], server: usize) {
        for client in clients {
            self.world.network().set_endpoint(*client, &[server]);
        }
    }

    /// The rival loses its connections, and finds this server at the address for a second.
    fn lead_rival_to(&mut self, server: usize) -> Outcome {
        self.route(&[1], server);
        for connection in connections_of(&self.world, self.server(OLD), 1) {
            self.server(OLD).reset(&self.world, connection);
        }
        self.run_until(now() + ms(1_000))
    }

    /// Both clients must get the lock in the end.
    fn finish(mut self) -> Outcome {
        let limit = now() + 2 * LATER;
        while self.world.served.get() < 2 {
            assert!(now() < limit, "a client never got the lock");
            self.run_until(now() + ms(100))?;
        }
        Ok(())
    }
}

#[track_caller]
fn needs_its_condition(failover: fn(bool) -> Outcome) {
    assert_eq!(failover(false), Ok(()));
    let broken = failover(true).unwrap_err();
    assert!(broken.contains("two holders"), "{broken}");
}

#[test]
fn s27_nobody_waits_long_after_a_switchover() {
    for address_lag in [0, 1_000, 6_000].map(ms) {
        let mut group = Group::new(ms(0));
        group.client(0, "held", BEFORE, Wait::No);
        group.client(1, "free", AFTER, (address_lag + ms(3_000)).into());
        group.run_until(FAILOVER).unwrap();
        group.promote(NEW, now());
        group.follow(OLD, NEW);
        group.run_until(FAILOVER + address_lag).unwrap();
        group.route(&[0, 1, 2], NEW);
        group.run_until(now() + ms(3_000)).unwrap();
        assert_eq!(group.world.served.get(), 2, "{address_lag:?}");

        group.client(2, "another", now(), Wait::No);
        group.run_until(now() + ms(500)).unwrap();
        assert_eq!(group.world.served.get(), 3, "{address_lag:?}");
    }
}

#[test]
fn s27_a_process_that_starts_before_the_proof_waits_for_it() {
    let mut group = Group::new(ms(3));
    group.client(0, "held", BEFORE, Wait::No);
    group.run_until(FAILOVER).unwrap();
    group.promote(NEW, now());
    group.follow(OLD, NEW);
    group.route(&[0, 1], NEW);
    group.client(1, "free", now(), ms(5_000).into());
    group.run_until(now() + ms(5_000)).unwrap();
    assert_eq!(group.world.served.get(), 2);
}

/// Sentinel closes the connections of a primary that it demotes. A request whose wait is shorter
/// than the quarantine gives up as soon as its client expects no proof.
#[test]
fn s27_a_request_still_waits_for_the_proof_if_the_old_primary_closes_its_connection() {
    for closed_after in [5, 50, 500].map(ms) {
        let mut group = Group::new(ms(0));
        group.client(0, "first", AFTER, Wait::Forever);
        group.client(1, "second", AFTER, ms(5_000).into());
        group.run_until(FAILOVER).unwrap();
        group.promote(NEW, now());
        group.server(OLD).demote();
        group.route(&[0, 1], NEW);
        group.run_until(AFTER + closed_after).unwrap();
        group.lead_rival_to(NEW).unwrap();
        group.follow(OLD, NEW);
        group.run_until(AFTER + ms(3_000)).unwrap();
        assert_eq!(group.world.served.get(), 2, "{closed_after:?}");
    }
}

/// The clocks differ, so the proof takes too long to be expected, and a request is told of the full
/// quarantine. Returns how much later than a plain waiter that request gets its lock. If it
/// `is_starved`, its task reads the refusal only after the proof.
fn delay_after_late_proof(kind: CallKind, fail_if_busy: bool, is_starved: bool) -> Duration {
    let mut group = Group::new(ms(30));
    group.client(0, "plain", AFTER, Wait::Forever);
    group.run_until(FAILOVER).unwrap();
    group.promote(NEW, now());
    group.follow(OLD, NEW);
    group.route(&[0, 1], NEW);
    group.run_until(FAILOVER + ms(5_500)).unwrap();
    assert_eq!(group.world.served.get(), 0);

    let world = group.world.clone();
    group.scheduler.start(1, async move {
        let redlock = failover_client::redlock(&world, 1);
        let mut call = kind.call(&redlock, "r").size(3);
        call.fail_if_busy = fail_if_busy;
        let mut request = call.hold(Wait::Forever, || ());
        assert!((&mut request).now_or_never().is_none());
        while is_starved && redlock.lock("other").try_once().await.is_err() {
            sleep(ms(10)).await;
        }
        assert!(request.await.unwrap());
        world.served.update(|count| count + 1);
    });
    let [first, second] = [1, 2].map(|count| {
        while group.world.served.get() < count {
            assert!(now() < 2 * LATER, "a client never got the lock");
            group.run_until(now() + ms(10)).unwrap();
        }
        now()
    });
    assert!(first < FAILOVER + ms(10_000), "there was no proof");
    second - first
}

#[test]
fn s19_s27_no_request_sleeps_through_a_quarantine_that_a_late_proof_has_ended() {
    let mut late = Vec::new();
    for kind in CallKind::all_but(&[CallKind::Blocking]) {
        for (fail_if_busy, is_starved) in [(false, false), (true, false), (false, true)] {
            let delay = delay_after_late_proof(kind, fail_if_busy, is_starved);
            if delay > ms(1_200) {
                late.push((kind, fail_if_busy, is_starved, delay));
            }
        }
    }
    assert_eq!(late, []);
}

#[test]
fn the_end_of_a_quarantine_does_not_cut_a_longer_backoff_short() {
    let mut group = Group::new(ms(0));
    group.run_until(FAILOVER).unwrap();
    group.promote(NEW, now());
    group.route(&[0], NEW);
    let world = group.world.clone();
    group.scheduler.start(0, async move {
        let redlock = failover_client::redlock(&world, 0);
        redlock.masters().await;
        sleep(ms(5_000)).await;
        let retry = Retry::default().base(DAY).cap(DAY);
        let request = redlock.lock("r").retry(retry).wait(Wait::Forever);
        let mut request = request.fail_if_busy().into_future();
        assert!(timeout(ms(500), &mut request).await.is_err());
        // The request is not polled until the quarantine is over.
        sleep(LATER).await;
        assert!(timeout(ms(2_000), request).await.is_err());
        world.served.set(1);
    });
    group.run_until(2 * LATER).unwrap();
    assert_eq!(group.world.served.get(), 1);
}

/// Makes a request in the quarantine after a demotion, and then lets `fate` happen to the servers.
/// Returns whether the request got its lock.
fn outlasts_quarantine(retry: Retry, fail_if_busy: bool, fate: fn(&mut Group)) -> bool {
    let mut group = Group::new(ms(0));
    let world = group.world.clone();
    group.scheduler.start(1, async move {
        let redlock = failover_client::redlock(&world, 1);
        redlock.masters().await;
        sleep(AFTER - now()).await;
        // This moves the client to the new primary.
        redlock.lock("other").try_once().await.unwrap_err();
        sleep(ms(200)).await;
        let mut request = redlock.lock("r").retry(retry).wait(Wait::Forever);
        if fail_if_busy {
            request = request.fail_if_busy();
        }
        world.served.set(request.await.is_ok().into());
    });
    group.run_until(FAILOVER).unwrap();
    group.promote(NEW, now());
    group.server(OLD).demote();
    group.route(&[1], NEW);
    group.run_until(AFTER + ms(100)).unwrap();
    fate(&mut group);
    group.run_until(now() + 2 * LATER).unwrap();
    group.world.served.get() == 1
}

#[test]
fn a_quarantine_uses_up_one_attempt() {
    let proves_nothing: fn(&mut Group) = |_| {};
    let is_lost: fn(&mut Group) = |group| group.lead_rival_to(NEW).unwrap();
    let follows: fn(&mut Group) = |group| {
        group.run_until(now() + ms(1_000)).unwrap();
        group.follow(OLD, NEW);
    };
    for fate in [proves_nothing, is_lost, follows] {
        for retry in [Retry::default(), Retry::default().cap(ms(200))] {
            for fail_if_busy in [false, true] {
                let outlasts = [1, 2, 64].map(|attempts| {
                    outlasts_quarantine(retry.attempts(attempts), fail_if_busy, fate)
                });
                assert_eq!(outlasts, [false, true, true], "{retry:?}, {fail_if_busy}");
            }
        }
    }
}

#[test]
fn attempts_run_out_on_a_server_that_keeps_restarting() {
    let keeps_restarting: fn(&mut Group) = |group| {
        while now() < 3 * LATER {
            group.run_until(now() + ms(5_000)).unwrap();
            let server = group.server(NEW);
            server.kill(&group.world, false);
            server.go_on(&group.world, Next::Restarted, Kept::Nothing);
        }
    };
    for fail_if_busy in [false, true] {
        let outlasts = [Retry::default().attempts(2), Retry::default()]
            .map(|retry| outlasts_quarantine(retry, fail_if_busy, keeps_restarting));
        assert_eq!(outlasts, [false, true], "{fail_if_busy}");
    }
}

#[test]
fn s27_a_promotion_that_lost_a_write_is_no_switchover() {
    needs_its_condition(|is_hidden| {
        let mut group = Group::new(ms(0));
        group.begin(BEFORE)?;
        group.promote(NEW, BEFORE - ms(1));
        group.follow(OLD, NEW);
        if is_hidden {
            let previous = group.server(NEW).server().replication.previous.clone();
            group.server(OLD).server().replication.previous = previous;
        }
        group.route(&[0, 1], NEW);
        group.finish()
    });
}

#[test]
fn s27_an_old_primary_that_has_restarted_proves_nothing() {
    needs_its_condition(|is_hidden| {
        let mut group = Group::new(ms(0));
        group.begin(BEFORE)?;
        group.promote(NEW, BEFORE - ms(1));
        let old = group.server(OLD);
        let run_id = old.server().run_id.clone();
        let id = group.server(SIBLING).server().replication.id.clone();
        old.kill(&group.world, false);
        // It keeps its ledger, whose loss would give the restart away.
        old.go_on(&group.world, Next::Restarted, Kept::AllBut(ms(2_000)));
        old.server().replication.id = id;
        if is_hidden {
            old.server().run_id = run_id;
        }
        group.follow(OLD, NEW);
        group.lead_rival_to(OLD)?;
        group.route(&[0, 1], NEW);
        group.finish()
    });
}

#[test]
fn s27_a_sibling_replica_proves_nothing() {
    needs_its_condition(|is_hidden| {
        let mut group = Group::new(ms(0));
        group.begin(AFTER)?;
        group.promote(NEW, now());
        group.follow(SIBLING, NEW);
        if is_hidden {
            group.server(SIBLING).server().run_id = group.server(OLD).server().run_id.clone();
        }
        group.lead_rival_to(SIBLING)?;
        group.route(&[0, 1], NEW);
        group.finish()
    });
}

#[test]
fn s27_an_old_primary_that_accepts_writes_has_not_stepped_down() {
    needs_its_condition(|is_hidden| {
        let mut group = Group::new(ms(0));
        group.begin(AFTER)?;
        group.promote(NEW, now());
        group.follow(OLD, NEW);
        group.server(OLD).server().replication.is_writable = true;
        group.server(OLD).server().replication.hides_writable = is_hidden;
        group.lead_rival_to(OLD)?;
        group.route(&[1], NEW);
        group.finish()
    });
}

#[test]
fn s27_of_two_promoted_replicas_one_continues_the_term() {
    needs_its_condition(|is_hidden| {
        let mut group = Group::new(ms(0));
        group.begin(AFTER)?;
        group.promote(NEW, now());
        group.promote(SIBLING, now());
        group.follow(OLD, NEW);
        if is_hidden {
            let id = group.server(NEW).server().replication.id.clone();
            group.server(SIBLING).server().replication.id = id;
        }
        group.route(&[0], NEW);
        group.route(&[1], SIBLING);
        group.finish()
    });
}

#[test]
fn s27_a_clock_that_is_ahead_would_expire_keys_early() {
    needs_its_condition(|is_hidden| {
        let mut group = Group::new(ms(500));
        group.begin(BEFORE)?;
        group.promote(NEW, now());
        group.follow(OLD, NEW);
        group.server(NEW).server().replication.hidden_lead = 500 * u64::from(is_hidden);
        group.route(&[0, 1], NEW);
        group.finish()
    });
}

/// The key has expired on the new primary by the time the clocks agree. A rival that is paused
/// meanwhile never sees them differ.
#[test]
fn s27_a_clock_that_is_corrected_may_have_expired_keys_before() {
    let lead = ms(30_000);
    for (corrected, after, is_rival_paused) in [
        (NEW, 2_000, false),
        (NEW, 2_000, true),
        (OLD, 2_000, false),
        (OLD, 0, false),
    ] {
        let mut group = Group::new(lead);
        group.begin(BEFORE).unwrap();
        if is_rival_paused {
            group.world.network().set_client(1, Health::Stalled);
        }
        group.promote(NEW, now());
        group.follow(OLD, NEW);
        group.route(&[0, 1], NEW);
        group.run_until(FAILOVER + ms(after)).unwrap();
        let right = group.server(OLD + NEW - corrected).skew.get();
        group.server(corrected).skew.set(right);
        group.world.network().set_client(1, Health::Up);
        assert_eq!(
            group.finish(),
            Ok(()),
            "{corrected}, {after}, {is_rival_paused}"
        );
    }
}

/// The rival is away while a third server is the primary. If the old primary goes on confirming
/// itself, nothing shows that.
#[test]
fn s27_a_client_that_was_away_proves_nothing() {
    needs_its_condition(|is_hidden| {
        let mut group = Group::new(ms(0));
        group.client(1, "r", FAILOVER + LATER, Wait::Forever);
        group.run_until(FAILOVER)?;
        if !is_hidden {
            group.world.network().set_client(1, Health::Stalled);
        }
        group.promote(SIBLING, now());
        group.route(&[0], SIBLING);
        group.client(0, "r", now(), Wait::Forever);
        group.run_until(FAILOVER + LATER)?;
        assert_eq!(group.world.served.get(), 1);
        group.promote(NEW, now());
        group.follow(OLD, NEW);
        group.route(&[1], NEW);
        group.world.network().set_client(1, Health::Up);
        group.finish()
    });
}

/// The switchover is rolled back before the address moves, and the rival misses the whole next term
/// of the old primary.
#[test]
fn s27_a_step_down_of_long_ago_proves_nothing() {
    let mut group = Group::new(ms(0));
    group.client(1, "r", FAILOVER + LATER, Wait::Forever);
    group.run_until(FAILOVER).unwrap();
    group.promote(NEW, now());
    group.follow(OLD, NEW);
    group.lead_rival_to(OLD).unwrap();
    group.world.network().set_client(1, Health::Stalled);
    group
        .server(OLD)
        .promote(&group.world, group.server(NEW), now());
    group.client(0, "r", now(), Wait::Forever);
    group.run_until(now() + LATER).unwrap();
    assert_eq!(group.world.served.get(), 1);
    group.server(OLD).kill(&group.world, false);
    group.route(&[1], NEW);
    group.world.network().set_client(1, Health::Up);
    assert_eq!(group.finish(), Ok(()));
}

/// The first client dates the new primary by a clock that is a minute ahead.
#[test]
fn s13_a_promoted_server_whose_clock_is_set_back_costs_new_clients_one_quarantine() {
    let lead = ms(60_000);
    let mut group = Group::new(lead);
    group.run_until(FAILOVER).unwrap();
    group.promote(NEW, now());
    group.follow(OLD, NEW);
    group.route(&[0, 1], NEW);
    group.client(0, "first", now(), Wait::No);
    group.run_until(FAILOVER + ms(1_000)).unwrap();
    group.server(NEW).skew.set(group.server(OLD).skew.get());

    let world = group.world.clone();
    group.scheduler.start(1, async move {
        let try_as_new_process = async || {
            let redlock = failover_client::redlock(&world, 1);
            redlock.lock("r").try_once().await.map(drop)
        };
        let error = try_as_new_process().await.unwrap_err();
        let fault = error.report().unwrap().first_fault();
        assert!(
            matches!(fault, Some(Fault::Quarantined { remaining }) if *remaining > ms(20_000)),
            "{error}"
        );
        sleep(LATER).await;
        // The corrected clock passes the time of the first stamp meanwhile.
        while now() < FAILOVER + lead + LATER {
            try_as_new_process().await.unwrap();
            sleep(ms(5_000)).await;
        }
        world.served.update(|count| count + 1);
    });
    group.run_until(FAILOVER + lead + 2 * LATER).unwrap();
    assert_eq!(group.world.served.get(), 1);
}
