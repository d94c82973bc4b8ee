//! What one turn of one subject gives.

use std::time::{Duration, Instant};

use redquorum_benches::Counts::{Less, More};
use redquorum_benches::support::masters::unique;
use redquorum_benches::{Client, Reading, Subject, TTL, sorted};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// A subject that takes longer for one cycle is left alone.
const LIMIT: Duration = Duration::from_secs(5);

/// Cycles of acquire and release.
pub struct Sample {
    /// How long they took, in milliseconds, the shortest first.
    times: Vec<f64>,
    /// How long it took until others failed, and what the subject said.
    failures: Vec<(f64, String)>,
    seconds: f64,
}

impl Sample {
    /// Each task has a resource of its own, and one cycle at least.
    pub async fn of(client: &Client, tasks: usize, length: Duration) -> Self {
        let began = Instant::now();
        let tasks = (0..tasks).map(|task| cycles(client.clone(), task, length));
        let mut running: JoinSet<_> = tasks.collect();
        let mut times = Vec::new();
        let mut failures = Vec::new();
        while let Some(task) = running.join_next().await {
            match task {
                Ok((of_task, failed)) => {
                    times.extend(of_task);
                    failures.extend(failed);
                }
                // Another library's panic is a failure of that library, and the others go on.
                Err(panic) => failures.push((f64::INFINITY, panic.to_string())),
            }
        }
        Self {
            times: sorted(times),
            failures,
            seconds: began.elapsed().as_secs_f64(),
        }
    }

    pub fn median(&self, name: impl Into<String>) -> Reading {
        self.percentile(name, 50)
    }

    /// Cycles that failed count as longer than all others.
    pub fn percentile(&self, name: impl Into<String>, percent: usize) -> Reading {
        let last = self.times.len() + self.failures.len() - 1;
        let time = self.times.get(last * percent / 100).copied();
        let time = time.ok_or_else(|| self.failures[0].1.clone());
        Reading::new(name, Less("ms"), time)
    }

    pub fn rate(&self, name: impl Into<String>) -> Reading {
        let rate = self.times.len() as f64 / self.seconds;
        Reading::new(name, More("cycles/s"), Ok(rate))
    }

    /// How soon the subject says that it can't have the lock.
    pub fn error(&self, name: impl Into<String>) -> Reading {
        let time = self.failures.first().map(|(time, _)| *time);
        Reading::new(name, Less("ms"), time.ok_or("it got the lock".to_owned()))
    }
}

/// How long cycles took, and how long it took until others failed, with the reasons.
async fn cycles(client: Client, task: usize, length: Duration) -> (Vec<f64>, Vec<(f64, String)>) {
    let mut resource = format!("bench:{}:{task}", client.subject);
    let mut times = Vec::new();
    let mut failures = Vec::new();
    let began = Instant::now();
    loop {
        if client.subject == Subject::DistributedLockRedis {
            // It leaves its key on masters that it did not wait for, and that would refuse it.
            resource = unique("bench");
        }
        let start = Instant::now();
        let ended = timeout(LIMIT, client.hold(&resource, TTL, async {})).await;
        let time = start.elapsed().as_secs_f64() * 1e3;
        match ended {
            Ok(Ok(())) => times.push(time),
            Ok(Err(why)) => failures.push((time, why)),
            Err(_) => failures.push((time, format!("no end within {LIMIT:?}"))),
        }
        if began.elapsed() >= length {
            return (times, failures);
        }
    }
}
