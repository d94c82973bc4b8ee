//! The load that `scripts/build-released --bench` compiles against the last release and against the
//! working tree. Its arguments are the masters. For each line `[operation, tasks, seconds]` it
//! answers with the operations a second and the longest wait for a busy lock in milliseconds, or
//! with the first error.

use std::error::Error;
use std::time::{Duration, Instant};

use redquorum::{LockError, Redlock, Wait};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout_at};

type Failure = Box<dyn Error + Send + Sync>;

/// How long a task holds a busy lock, and for how long it does not want the lock afterwards.
const SECTION: Duration = Duration::from_millis(1);
const PAUSE: Duration = Duration::from_millis(1);

#[tokio::main]
async fn main() {
    let builder = Redlock::builder().masters(std::env::args().skip(1));
    let redlock = builder.restart_quarantine(false).build().unwrap();
    for line in std::io::stdin().lines() {
        let (operation, tasks, seconds): (String, usize, f64) = serde_json::from_str(&line.unwrap()).unwrap();
        let began = Instant::now();
        let end = began + Duration::from_secs_f64(seconds);
        let tasks = (0..tasks).map(|task| repeat(redlock.clone(), operation.clone(), task, end));
        let results = JoinSet::from_iter(tasks).join_all().await;
        let answer = match results.into_iter().collect::<Result<Vec<_>, Failure>>() {
            Ok(results) => {
                let count: u32 = results.iter().map(|(count, _)| count).sum();
                let longest = results.iter().map(|(_, wait)| *wait).max().unwrap_or_default();
                Ok([f64::from(count) / began.elapsed().as_secs_f64(), longest.as_secs_f64() * 1e3])
            }
            Err(error) => Err(error.to_string()),
        };
        println!("{}", serde_json::json!(answer));
    }
}

/// Returns the number of operations, and the longest wait for a busy lock.
async fn repeat(redlock: Redlock, operation: String, task: usize, end: Instant) -> Result<(u32, Duration), Failure> {
    let free = format!("free:{}:{task}", std::process::id());
    let taken = format!("taken:{task}");
    let mut count = 0;
    let mut longest = Duration::ZERO;
    while Instant::now() < end {
        match operation.as_str() {
            "cycle" => _ = redlock.lock(&free).await?.release().await?,
            // The section yields, so that it needs whatever `hold` sets up for one that waits.
            "hold" => redlock.lock(&free).hold(|_| tokio::task::yield_now()).await?,
            "refused" => match redlock.lock(&taken).try_once().await {
                Err(LockError::Taken { .. }) => {}
                other => return Err(format!("not refused: {other:?}").into()),
            },
            "hand-over" => _ = redlock.lock("busy").await?.release().await?,
            "wait" => {
                let request = redlock.lock("taken:0").wait(Wait::Forever).into_future();
                if let Ok(result) = timeout_at(end.into(), request).await {
                    return Err(format!("not busy: {result:?}").into());
                }
            }
            kind => {
                longest = longest.max(take_turn(&redlock, kind).await?);
                sleep(PAUSE).await;
            }
        }
        count += 1;
    }
    Ok((count, longest))
}

/// Holds a lock that other processes want too, and returns the wait for it.
async fn take_turn(redlock: &Redlock, kind: &str) -> Result<Duration, Failure> {
    let asked = Instant::now();
    let section = async |_| {
        let waited = asked.elapsed();
        // Tokio's timer would make 2 ms of 1 ms.
        std::thread::sleep(SECTION);
        waited
    };
    Ok(match kind {
        "lock" => redlock.lock("busy").hold(section).await?,
        "read" => redlock.lock("busy").shared().hold(section).await?,
        "permit" => redlock.lock("busy").one_of(2).hold(section).await?,
        "lock-all" => redlock.lock_all(["busy", "busy:2", "busy:3"]).hold(section).await?,
        _ => panic!("no such operation: {kind}"),
    })
}
