//! The load that `scripts/build-released --bench` compiles against the last release and against the
//! working tree. Its arguments are the masters. For each line `[operation, tasks, seconds]` it
//! answers with the operations a second, or the first error.

use std::error::Error;
use std::time::{Duration, Instant};

use redquorum::{LockError, Redlock};
use tokio::task::JoinSet;

type Failure = Box<dyn Error + Send + Sync>;

#[tokio::main]
async fn main() {
    let builder = Redlock::builder().masters(std::env::args().skip(1));
    let redlock = builder.restart_quarantine(false).build().unwrap();
    for line in std::io::stdin().lines() {
        let (operation, tasks, seconds): (String, usize, f64) = serde_json::from_str(&line.unwrap()).unwrap();
        let began = Instant::now();
        let end = began + Duration::from_secs_f64(seconds);
        let tasks = (0..tasks).map(|task| repeat(redlock.clone(), operation.clone(), task, end));
        let counts = JoinSet::from_iter(tasks).join_all().await;
        let rate = match counts.into_iter().sum::<Result<u32, Failure>>() {
            Ok(count) => Ok(f64::from(count) / began.elapsed().as_secs_f64()),
            Err(error) => Err(error.to_string()),
        };
        println!("{}", serde_json::json!(rate));
    }
}

async fn repeat(redlock: Redlock, operation: String, task: usize, end: Instant) -> Result<u32, Failure> {
    let free = format!("free:{}:{task}", std::process::id());
    let taken = format!("taken:{task}");
    let mut count = 0;
    while Instant::now() < end {
        match operation.as_str() {
            "cycle" => _ = redlock.lock(&free).await?.release().await?,
            // The section yields, so that it needs whatever `hold` sets up for one that waits.
            "hold" => redlock.lock(&free).hold(|_| tokio::task::yield_now()).await?,
            "refused" => match redlock.lock(&taken).try_once().await {
                Err(LockError::Taken { .. }) => {}
                other => return Err(format!("not refused: {other:?}").into()),
            },
            _ => panic!("no such operation: {operation}"),
        }
        count += 1;
    }
    Ok(count)
}
