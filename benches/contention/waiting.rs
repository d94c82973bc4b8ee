//! What waiting costs while nothing happens, and how soon it ends.

use std::time::Duration;

use redquorum::Wait;
use redquorum_benches::Bar::{Ratio, Value};
use redquorum_benches::Counts::{Less, Worst};
use redquorum_benches::support::fleet::Fleet;
use redquorum_benches::{
    Client, Figure, Masters, Options, Reading, Subject, TTL, clock, median, take_turns,
};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::SUBJECTS;
use crate::contest::Contest;

/// How long after their first attempts tasks wait in peace.
const SETTLING: Duration = Duration::from_secs(2);

/// The least time for which the commands of many waiters are counted. They begin together, and their
/// commands repeat every two seconds, so a single second has between one and three of each.
const SHORTEST_COUNT: Duration = Duration::from_secs(10);

pub async fn for_one_lock(options: &Options) -> Vec<Figure> {
    take_turns(&SUBJECTS, options, async |subject| {
        let [cpu, busiest, ..] = wait(1000, 1, subject, options.length()).await;
        vec![cpu.bar(Value(1.0)), busiest.bar(Value(20.0))]
    })
    .await
}

pub async fn for_many_locks(options: &Options) -> Vec<Figure> {
    take_turns(&SUBJECTS, options, async |subject| {
        let length = options.length().max(SHORTEST_COUNT);
        let [cpu, _, executed, another] = wait(3000, 3000, subject, length).await;
        vec![cpu, executed.bar(Value(12_000.0)), another.bar(Ratio(2.0))]
    })
    .await
}

pub async fn for_a_release(options: &Options) -> Vec<Figure> {
    take_turns(&SUBJECTS, options, async |subject| {
        let masters = Masters::Healthy;
        // When one process releases the lock, the other waits. The first one pauses for longer than
        // rslock does between two attempts, so that it does not have the lock again.
        let two = Contest(&[1, 1], 250, 220);
        let one = Contest(&[1], 0, 10);
        let gaps = two.hold(subject, masters, options).await.gaps();
        let free = one.hold(subject, masters, options).await.waits();
        let free = Reading::new("free acquire", Less("ms"), Ok(median(&free)));
        let mut grant = Reading::new("release to grant", Less("ms"), Ok(median(&gaps)));
        grant.compare("free acquire", &free);
        vec![grant.bar(Ratio(3.0)), free]
    })
    .await
}

pub async fn for_an_expiry(options: &Options) -> Vec<Figure> {
    take_turns(&SUBJECTS, options, async |subject| {
        let (fleet, client) = connect(subject).await;
        let taken = clock::now();
        abandon(&["lock".to_owned()], 1, &fleet).await;
        let mut took = Err("never".to_owned());
        let granted = async { took = Ok((clock::now() - taken) * 1e3) };
        let _ = client.hold("lock", TTL, granted).await;
        vec![Reading::new("grant to grant", Worst("ms"), took).bar(Value(1150.0))]
    })
    .await
}

async fn connect(subject: Subject) -> (Fleet, Client) {
    let fleet = Fleet::start(5).await;
    let urls = fleet.urls();
    let masters = Masters::Healthy;
    (fleet, subject.connect(&urls, masters, Wait::Forever).await)
}

/// So many tasks of this process wait for so many locks. Gives their CPU time, the commands that
/// the busiest master gets and executes, and how long another lock takes meanwhile.
async fn wait(tasks: usize, locks: usize, subject: Subject, length: Duration) -> [Reading; 4] {
    let (fleet, client) = connect(subject).await;
    let before = time_of_another(&client).await;
    let locks: Vec<String> = (0..locks).map(|lock| format!("held:{lock}")).collect();
    abandon(&locks, 600, &fleet).await;
    let waiting = locks.into_iter().cycle().take(tasks).map(|lock| {
        let client = client.clone();
        async move { client.hold(&lock, TTL, async {}).await }
    });
    let _waiting: JoinSet<_> = waiting.collect();
    sleep(SETTLING).await;

    // Commands also arrive while the masters are asked for their counts.
    let began = clock::now();
    let commands_before = commands(&fleet).await;
    let cpu_before = clock::cpu();
    sleep(length).await;
    let cpu = (clock::cpu() - cpu_before) / length.as_secs_f64();
    let commands_after = commands(&fleet).await;
    let seconds = clock::now() - began;
    let [sent, executed] = [0, 1].map(|kind| {
        let counts = commands_after.iter().zip(&commands_before);
        let rates = counts.map(|(after, before)| (after[kind] - before[kind]) / seconds);
        rates.fold(0.0, f64::max)
    });
    let mut another = time_of_another(&client).await;
    another.compare("before", &before);
    [
        Reading::new("CPU", Less("% of a core"), Ok(cpu * 100.0)),
        Reading::new("commands to the busiest", Less("/s"), Ok(sent)),
        Reading::new("with those in scripts", Less("/s"), Ok(executed)),
        another,
    ]
}

/// Takes locks for so many seconds, as a client would that then dies.
async fn abandon(locks: &[String], ttl: u64, fleet: &Fleet) {
    let mut sets = redis::pipe();
    for lock in locks {
        sets.set_ex(lock, "another", ttl);
    }
    for master in fleet.iter() {
        let set = sets.exec_async(&mut master.connection().await).await;
        set.expect("a healthy master");
    }
}

/// For each master, how many commands clients have sent so far, and how many it has executed, which
/// includes those that scripts call. Clients send `PTTL` alone, and a join calls `PTTL` and `ZADD` once.
async fn commands(fleet: &Fleet) -> Vec<[f64; 2]> {
    let mut counts = Vec::new();
    for master in fleet.iter() {
        let calls = async |command| master.commandstats(command).await;
        let looks = calls("pttl").await.saturating_sub(calls("zadd").await);
        let sent = looks + calls("evalsha").await + calls("set").await;
        let executed = master.info("stats", "total_commands_processed").await;
        let executed = executed.and_then(|count| count.parse().ok());
        counts.push([sent as f64, executed.expect("a healthy master")]);
    }
    counts
}

/// The mean time in which a lock is taken and released that nobody else wants.
async fn time_of_another(client: &Client) -> Reading {
    let began = clock::now();
    let mut cycles = 0.0;
    // Beside thousands of waiters that poll, a cycle can take seconds.
    let _ = timeout(Duration::from_secs(2), async {
        while cycles < 100.0 {
            let _ = client.hold("another", TTL, async {}).await;
            cycles += 1.0;
        }
    })
    .await;
    let took = (clock::now() - began) * 1e3 / cycles;
    Reading::new("another lock", Less("ms"), Ok(took))
}
