//! Rows in which processes wait for one lock.

use std::time::Duration;

use redquorum_benches::Subject::{Redquorum, Released};
use redquorum_benches::support::fleet::Fleet;
use redquorum_benches::support::process::Process;
use redquorum_benches::{Bar, Counts, Figure, Options, Reading, Subject, take_turns};
use tokio::time::sleep;

use crate::{Answer, leave_locks, start, warm_up};

/// For how long each master hangs, and how long all are healthy before the next one does. The hang
/// outlasts a waiter's poll.
const HANG: Duration = Duration::from_millis(1_200);
const RECOVERY: Duration = Duration::from_millis(300);

/// The commands that a waiter sends. Its scripts call none of these.
const SENT: [&str; 7] = [
    "client|caching",
    "del",
    "eval",
    "evalsha",
    "info",
    "ping",
    "set",
];

/// Processes of one version, which are connected.
async fn start_all(subject: Subject, processes: usize, fleet: &Fleet) -> Vec<Process> {
    let mut clients = Vec::from_iter((0..processes).map(|_| start(subject, fleet)));
    warm_up(&mut clients, "cycle").await;
    clients
}

/// Gives each process one task, with these operations in turn. Returns the operations a second of
/// all, and the longest wait of any.
async fn contend(clients: &mut [Process], operations: &[&str], seconds: f64) -> Answer {
    for (client, operation) in clients.iter_mut().zip(operations.iter().cycle()) {
        client.tell(&(operation, 1, seconds)).await;
    }
    let mut answers = Vec::new();
    for client in clients {
        answers.push(client.answer::<Answer>().await);
    }
    let mut answers = answers.into_iter();
    answers.try_fold([0.0; 2], |[all, longest], answer| {
        answer.map(|[rate, wait]| [all + rate, longest.max(wait)])
    })
}

pub async fn hand_overs(options: &Options) -> Vec<Figure> {
    let fleet = Fleet::start(5).await;
    let mut figures = Vec::new();
    for processes in [8, 64] {
        let mut released = start_all(Released, processes, &fleet).await;
        let mut current = start_all(Redquorum, processes, &fleet).await;
        // A turn must give each of 64 processes the lock several times.
        let options = options.with_turns(options.turns.div_ceil(5));
        let turns = take_turns(&[Released, Redquorum], &options, async |subject| {
            let clients = match subject {
                Released => &mut released,
                _ => &mut current,
            };
            let answer = contend(clients, &["hand-over"], 5.0 * options.seconds).await;
            let rate = answer.map(|[rate, _]| rate);
            let reading = Reading::new(format!("{processes} processes"), Counts::More("/s"), rate);
            vec![reading.bar(Bar::Ratio(0.95))]
        });
        figures.extend(turns.await);
    }
    figures
}

/// One turn for each number of processes, in which every master hangs once.
pub async fn beside_hung_masters(operations: &[&str], options: &Options) -> Vec<Figure> {
    let mut figures = Vec::new();
    let options = options.with_turns(1);
    for processes in [4, 64] {
        // Many readers are known to miss the usual bar, so theirs only guards against getting worse.
        let has_many_readers = processes == 64 && operations.contains(&"read");
        let bar = if has_many_readers { 900.0 } else { 250.0 };
        let turns = take_turns(&[Released, Redquorum], &options, async |subject| {
            let mut fleet = Fleet::start(5).await;
            let mut clients = start_all(subject, processes, &fleet).await;
            let healthy = contend(&mut clients, operations, 2.0).await;
            let seconds = 5.0 * (RECOVERY + HANG).as_secs_f64();
            let hangs = async {
                for master in fleet.iter_mut() {
                    sleep(RECOVERY).await;
                    master.stop();
                    sleep(HANG).await;
                    master.cont();
                }
            };
            let (hung, ()) = tokio::join!(contend(&mut clients, operations, seconds), hangs);
            let healthy = healthy.map(|[_, wait]| wait);
            let added = hung.and_then(|[_, wait]| Ok(wait - healthy.clone()?));
            let reading = |what, value| {
                let name = format!("{processes} processes: {what}");
                Reading::new(name, Counts::Worst("ms"), value)
            };
            vec![
                reading("longest healthy wait", healthy),
                reading("added by hangs", added).bar(Bar::Value(bar)),
            ]
        });
        figures.extend(turns.await);
    }
    figures
}

/// The commands to the busiest master, while 1 000 tasks wait for one lock for a minute.
pub async fn long_wait(options: &Options) -> Vec<Figure> {
    let options = options.with_turns(1);
    take_turns(&[Released, Redquorum], &options, async |subject| {
        let fleet = Fleet::start(5).await;
        leave_locks(&fleet).await;
        let mut clients = start_all(subject, 1, &fleet).await;
        let before = commands(&fleet).await;
        clients[0].tell(&("wait", 1_000, 60.0)).await;
        let answer: Answer = clients[0].answer().await;
        let counts = commands(&fleet).await.into_iter().zip(before);
        // Counting takes one `INFO` for each kind of command.
        let most = counts
            .map(|(after, before)| after - before - SENT.len() as u64)
            .max();
        let most = answer.map(|_| most.unwrap_or_default() as f64);
        vec![Reading::new("busiest master", Counts::Less("commands"), most).bar(Bar::Ratio(1.1))]
    })
    .await
}

/// How many of the commands in [`SENT`] each master has received.
async fn commands(fleet: &Fleet) -> Vec<u64> {
    let mut counts = Vec::new();
    for master in fleet.iter() {
        let mut count = 0;
        for command in SENT {
            count += master.commandstats(command).await;
        }
        counts.push(count);
    }
    counts
}
