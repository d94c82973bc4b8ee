//! Campaigns of random seeds: all checks hold, the wanted events occur, and a seed replays exactly.

use std::fmt::Write;
use std::ops::Range;
use std::panic::catch_unwind;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use crate::checks::coverage::Coverage;
use crate::checks::once;
use crate::checks::progress::RULES;
use crate::engine::failover;
use crate::engine::runner::{self, Outcome};
use crate::workload::setting::{Planted, Setting};

/// How many of the last events are shown of a run in which something is broken.
const SHOWN: usize = 120;

/// What became of many runs.
#[derive(Default)]
pub(crate) struct Campaign {
    pub(crate) runs: u64,
    /// Those of the runs in which a master fails over.
    pub(crate) failovers: u64,
    pub(crate) simulated: Duration,
    /// The time of cores that it took.
    pub(crate) worked: Duration,
    pub(crate) coverage: Coverage,
    pub(crate) broken: Vec<Outcome>,
}

impl Campaign {
    /// Runs these seeds on all cores.
    pub(crate) fn on_all_cores(seeds: impl Iterator<Item = u64> + Send) -> Self {
        runner::hear_of_panics();
        let seeds = Mutex::new(seeds);
        let work = || {
            let mut campaign = Self::default();
            loop {
                let Some(seed) = seeds.lock().unwrap().next() else {
                    return campaign;
                };
                campaign.take_on(seed);
            }
        };
        let cores = thread::available_parallelism().map_or(1, usize::from);
        thread::scope(|scope| {
            let workers: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
            let mut all = Self::default();
            for worker in workers {
                all.join(worker.join().expect("a run does not panic"));
            }
            all
        })
    }

    fn take_on(&mut self, seed: u64) {
        let began = busy();
        let outcome = catch_unwind(|| runner::run(seed, Planted::Nothing, false));
        let outcome = outcome.unwrap_or_else(|_| Outcome {
            seed,
            broken: Some("the simulation panicked".to_owned()),
            coverage: Coverage::default(),
            simulated: Duration::ZERO,
            log: Vec::new(),
        });
        self.worked += busy() - began;
        self.runs += 1;
        self.failovers += u64::from(failover::has_seed(seed % runner::EVICTING));
        self.simulated += outcome.simulated;
        self.coverage.add(&outcome.coverage);
        if let Some(broken) = &outcome.broken {
            // A long campaign may be stopped before its report.
            println!("failed: seed {seed}: {broken}");
            self.broken.push(outcome);
        }
    }

    fn join(&mut self, other: Self) {
        self.runs += other.runs;
        self.failovers += other.failovers;
        self.simulated += other.simulated;
        self.worked += other.worked;
        self.coverage.add(&other.coverage);
        self.broken.extend(other.broken);
    }

    /// Fails if something was broken, with what is needed to look into it.
    pub(crate) fn assert_sound(&self) {
        if self.broken.is_empty() {
            return;
        }
        let mut report = told(self.broken[0].seed);
        for Outcome { seed, broken, .. } in &self.broken {
            writeln!(
                report,
                "seed {seed}: {}",
                broken.as_deref().unwrap_or_default()
            )
            .expect("a string takes it");
        }
        let seeds: Vec<u64> = self.broken.iter().map(|outcome| outcome.seed).collect();
        panic!(
            "{report}broken by {} of {} seeds: {seeds:?}",
            seeds.len(),
            self.runs
        );
    }

    /// A rule that never applies can't fail. Each must have applied, during a fault, in a fifth of
    /// its seeds.
    pub(crate) fn assert_rules_applied(&self) {
        let ordinary = RULES.into_iter().chain(once::RULES);
        let ordinary = ordinary.map(|rule| (rule, self.runs - self.failovers));
        let in_failovers = crate::checks::failover::RULES.map(|rule| (rule, self.failovers));
        for (rule, runs) in ordinary.chain(in_failovers) {
            let count = self.coverage.count(rule);
            assert!(
                count * 5 >= runs,
                "{rule} applied in {count} of {runs} seeds"
            );
        }
    }

    /// What was seen, and how fast it was.
    pub(crate) fn summary(&self) -> String {
        let worked = self.worked.as_secs_f64();
        format!(
            "{}{} seeds in {worked:.1} s of a core: {:.1} a second, {:.0} times as fast as time",
            self.coverage,
            self.runs,
            self.runs as f64 / worked,
            self.simulated.as_secs_f64() / worked,
        )
    }
}

/// One run in which something is broken: its end, and how to see it again.
fn told(seed: u64) -> String {
    let outcome = runner::run(seed, Planted::Nothing, true);
    let (setting, events) = outcome.log.split_first().expect("there is a setting");
    let last = events.len().saturating_sub(SHOWN);
    format!(
        "{setting}\n{}\nrepeat it: make simulate SEED={seed}\n\n",
        events[last..].join("\n")
    )
}

/// How long this thread has worked.
fn busy() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// What the suite must come by: a run in which nothing goes wrong proves little.
const WANTED: &[&str] = &[
    "a client was paused",
    "a failed run was recorded",
    "a leader was elected",
    "a lock had its minimum validity",
    "a loss named its faults",
    "a marker got its result",
    "a run was skipped",
    "a shutdown was confirmed",
    "a ticket was resumed",
    "an event triggered a fault",
    "fencing tokens were compared",
    "a batch was sent",
    "fenced or read locks were batched",
    "all masters restarted at once",
    "a client crashed",
    "a connection broke under a command",
    "a future was dropped",
    "a holder was named",
    "a key was given back",
    "a lock stayed taken after its release",
    "a lock was handed on within a process",
    "a lock was refused",
    "a lock was taken",
    "a lost connection could not be killed",
    "a lost connection was killed",
    "a loss was told",
    "a master came up empty",
    "a master came up with all its keys",
    "a master came up without the last of its keys",
    "a master did not answer in time",
    "a master was not reached",
    "a permit was taken",
    "a release came too late",
    "a release was confirmed",
    "a release was not confirmed",
    "a release was repeated",
    "a request gave up in an outage",
    "a request kept to its backoff",
    "a free lock ended a pause",
    "a replica took its master's place",
    "a script was not known",
    "a section ran to its end",
    "a section was stopped",
    "a share was refused because others waited",
    "a share was taken",
    "a silent master was not asked",
    "a wait was over",
    "a waiter was woken",
    "an extension found the lease lost",
    "an extension was renewed",
    "an extension was undecided",
    "an extension was too long to set without comparing",
    "a process queued",
    "a process woke the next",
    "another server took a master's place",
    "requests with `fail_if_busy` were answered",
    "several locks were taken",
    "the quarantine refused a vote",
    "there was no quorum",
    "clients contended beside a sick master",
    // Jobs, tickets and `unlock`.
    "P2 applied to a job",
    "a job ran",
    "a job ran again after a failure",
    "a job ran again after an unlock",
    "a job ran again after its marker expired",
    "a job ran again after masters lost its marker",
    "a marker came back with its job's lock",
    "a run was skipped for a minority of markers",
    "a ticket was resumed by another client",
    "a ticket was refused after another holder",
    "a ticket was refused after it was resumed",
    "a ticket kept its fencing token",
    "a dead holder was unlocked",
    "a marker was unlocked",
    "a minimum hold was unlocked",
    "a paused holder was unlocked",
    "a ticket was unlocked",
    // Several permits, drains and signals.
    "several permits were taken",
    "a failed request gave its permits back",
    "a drain was confirmed",
    "a drain stopped a section",
    "a section finished in a drain",
    "a lock was lost for a missed heartbeat",
    "a warning came at its margin",
    // Reservations, and workers with a leader.
    "a holder reserved more time",
    "a holder was dropped in its reserved time",
    "a guard outlived the builder's TTL",
    "a limit refused a reservation",
    "a leader repeated its step",
    "a leader was elected again after a loss",
    "a leader resigned in a drain",
    // Two sets of connections, and runtimes that end.
    "a lock was extended over the library's connection",
    "a release was repeated over another connection",
    "a release overtook a write",
    "a caller's runtime ended",
    "a guard was extended after its runtime ended",
    "a guard was released after its runtime ended",
    "a guard was dropped after its runtime ended",
    "a lock was kept alive after its runtime ended",
    // Failovers.
    "a fenced lock was kept through a failover",
    "a leader was kept through a failover",
    "a lock was granted early after a switchover",
    "a lock was kept that the new primary lacked",
    "a lock was kept through a failover",
    "a lock was kept through an unplanned failover",
    "a lock was lost in a failover",
    "a master failed over twice",
    "a permit was kept through a failover",
    "a primary crashed",
    "a primary stepped down",
    "a primary was cut off",
    "a resumed lock was kept through a failover",
    "a share was kept through a failover",
    "an endpoint left a running primary",
    "an old primary granted a lock",
    "sentinels replaced a running primary",
    "several locks were kept through a failover",
];

/// These seeds find every planted fault.
pub(crate) const SEEDS: Range<u64> = 0..24;
pub(crate) const FAILOVER_SEEDS: Range<u64> = failover::FIRST_SEED..failover::FIRST_SEED + 6;

#[test]
fn all_promises_hold_and_the_seeds_reach_every_wanted_event() {
    let failovers = (failover::FIRST_SEED..).take(24);
    // Only one seed in some hundreds drains a leader between two steps.
    let resting_leaders = [413];
    // An extension, and the read of a job's marker, end just at `min_validity`.
    let little_validity = [5926, 5929];
    // A connection dies in a long stall, and an extension arrives during a shutdown.
    let rare_exemptions = [6083, 7235];
    // The votes of `fail_if_busy` requests stay split for a whole timeout.
    let long_ties = [658, 1186, 1430];
    // Both sets of connections find that an address has moved, and readers pass a reconnecting writer.
    let lost_connections = [3719, 6229];
    // A job's commit is lost, and its request gives up.
    let lost_commits = [180];
    // A fair request reads distant masters, or meets two that refuse writes. Processes both read and
    // write. Permits are offered during a slow join. A holder hears of waiters after its release.
    let sick_minorities = [433, 605, 905, 917, 1661, 1841];
    // An extension follows the release that keeps a reader's share, and a lock stays reserved for
    // long after the faults.
    let reserved_times = [1448, 1092];
    // An outage begins while a request with a `max_outage` asks whether others are ahead.
    let unanswered_joins = [394, 802, 857];
    // A distant client makes a fair request soon after its handshake, in which it read the masters' clocks.
    let first_clock_readings = [773];
    // A fair request joins twice as a minimum hold ends, each time before all masters have replied.
    let ending_holds = [877];
    // A client's second connection checks a replaced server, and a check at intervals follows a trial.
    // A slow handshake shows that replicas are lacking, and a lost check is repeated.
    let address_checks = [322, 711, 916, 1565, 1888];
    // The quorum fails while a job waits for masters that are still connecting.
    let slow_connects = [584];
    let seeds = (0..150)
        .chain(address_checks)
        .chain(slow_connects)
        .chain(ending_holds)
        .chain(unanswered_joins)
        .chain(first_clock_readings)
        .chain(reserved_times)
        .chain(sick_minorities)
        .chain(lost_commits)
        .chain(lost_connections)
        .chain(long_ties)
        .chain(resting_leaders)
        .chain(little_validity)
        .chain(rare_exemptions);
    let campaign = Campaign::on_all_cores(seeds.chain(failovers));
    println!("{}", campaign.summary());
    campaign.assert_sound();
    let missing = campaign.coverage.missing(WANTED);
    assert!(missing.is_empty(), "never seen: {missing:?}");
    campaign.assert_rules_applied();
}

#[test]
fn seeds_replay_exactly() {
    assert_replays(SEEDS.take(2).chain(FAILOVER_SEEDS.take(1)));
    let ends_runtimes = |seed: &u64| Setting::of(*seed, Planted::Nothing).ends_runtimes;
    assert_replays((2..).filter(ends_runtimes).take(2));
}

fn assert_replays(seeds: impl Iterator<Item = u64>) {
    for seed in seeds {
        let [first, second] = [(); 2].map(|()| runner::run(seed, Planted::Nothing, true));
        let pairs = first.log.iter().zip(&second.log);
        for (before, after) in pairs {
            assert_eq!(before, after, "seed {seed}");
        }
        assert_eq!(first.log.len(), second.log.len(), "seed {seed}");
    }
}

/// Runs the seeds that the environment names; see `make simulate`.
#[test]
#[ignore = "takes as long as it is told to: make simulate"]
fn simulate() {
    let number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    if let Some(seed) = number("SEED") {
        runner::hear_of_panics();
        let outcome = runner::run(seed, Planted::Nothing, true);
        println!("{}", outcome.log.join("\n"));
        println!(
            "seed {seed}: {}",
            outcome.broken.as_deref().unwrap_or("all is well")
        );
        assert!(outcome.broken.is_none());
        return;
    }
    let first = number("FROM").unwrap_or(0);
    let campaign = Campaign::on_all_cores(first..first + number("SEEDS").unwrap_or(1000));
    println!("{}", campaign.summary());
    campaign.assert_sound();
    campaign.assert_rules_applied();
}
