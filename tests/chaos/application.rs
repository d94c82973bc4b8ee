//! An application that shares the masters that evict. It keeps them full with its cache, and keeps
//! requesting new jobs, whose markers would fill them by way of the ledger.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use redis::RedisResult;
use redquorum::{Fault, HoldError, LockError, Outcome, Redlock, Risk};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::master::Master;
use crate::run::MAX_TTL;
use crate::support::inspect;

/// Entries and markers outlast any run.
const TTL: Duration = Duration::from_secs(30 * 24 * 3600);

/// A cache turns over in about two seconds, so keys of locks are evicted too.
const ENTRY: usize = 60_000;
const BETWEEN_WRITES: Duration = Duration::from_millis(25);

/// With names this long, the copies of 250 markers fill a master.
const NAME: usize = 8_000;
const TASKS_WITH_JOBS: usize = 4;
const BETWEEN_JOBS: Duration = Duration::from_millis(10);
const AFTER_REFUSAL: Duration = Duration::from_millis(250);

/// A write that takes longer has met a fault.
const PATIENCE: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub struct Tally {
    pub writes: usize,
    pub jobs: usize,
    /// The jobs that were refused because ledgers were full.
    pub refused_jobs: usize,
    /// The first write that was refused for lack of memory, or job that could never run.
    pub failure: Option<String>,
}

/// It ends when it is dropped.
#[derive(Default)]
pub struct Application {
    tasks: JoinSet<()>,
    tally: Arc<Mutex<Tally>>,
}

impl Application {
    pub async fn start(masters: &[Arc<Master>]) -> Self {
        let Self { mut tasks, tally } = Self::default();
        for (number, master) in masters.iter().enumerate() {
            if master.evicts() {
                tasks.spawn(keep_writing(number, master.own_url().await, tally.clone()));
            }
        }
        if !tasks.is_empty() {
            let urls = masters.iter().map(|master| master.url());
            let builder = Redlock::builder().masters(urls);
            let redlock = builder.max_ttl(MAX_TTL).ttl(MAX_TTL).build();
            let redlock = redlock.expect("a sound configuration");
            for task in 0..TASKS_WITH_JOBS {
                tasks.spawn(keep_running_jobs(task, redlock.clone(), tally.clone()));
            }
        }
        Self { tasks, tally }
    }

    pub fn tally(&mut self) -> Tally {
        if let Some(ended) = self.tasks.try_join_next() {
            ended.expect("the application does not panic");
        }
        self.tally.lock().unwrap().clone()
    }
}

/// Only `OOM` is a failure. Other errors come from faults, after which it connects again.
async fn keep_writing(number: usize, url: String, tally: Arc<Mutex<Tally>>) {
    let client = redis::Client::open(url).expect("a URL of Redis");
    let value = vec![b'x'; ENTRY];
    let mut connection = None;
    for entry in 0_u64.. {
        let write = async {
            let mut open = match connection.take() {
                Some(open) => open,
                None => inspect::connect(&client).await?,
            };
            let mut set = redis::cmd("SET");
            set.arg((format!("cache:{entry}"), &value, "EX", TTL.as_secs()));
            set.exec_async(&mut open).await?;
            RedisResult::Ok(open)
        };
        match timeout(PATIENCE, write).await {
            Ok(Ok(open)) => {
                connection = Some(open);
                tally.lock().unwrap().writes += 1;
            }
            Ok(Err(error)) if error.code() == Some("OOM") => {
                let failure = format!("master {number} refuses the application's write: {error}");
                tally.lock().unwrap().failure.get_or_insert(failure);
            }
            _ => {}
        }
        sleep(BETWEEN_WRITES).await;
    }
}

async fn keep_running_jobs(task: usize, redlock: Redlock, tally: Arc<Mutex<Tally>>) {
    for number in 0_u64.. {
        let name = format!("{number:0NAME$}");
        let job = redlock.lock(format!("job:{task}:{number}")).once(name, TTL);
        let mut pause = AFTER_REFUSAL;
        match job.wait(Duration::ZERO).run(async |_| Ok(())).await {
            Ok(Outcome::Ran(())) => {
                tally.lock().unwrap().jobs += 1;
                pause = BETWEEN_JOBS;
            }
            Err(HoldError::Lock(error)) if has_met_full_ledger(&error) => {
                tally.lock().unwrap().refused_jobs += 1;
            }
            Err(HoldError::Lock(error)) if error.is_permanent() => {
                let failure = format!("the application's job is refused: {error}");
                tally.lock().unwrap().failure.get_or_insert(failure);
            }
            _ => {}
        }
        sleep(pause).await;
    }
}

fn has_met_full_ledger(error: &LockError) -> bool {
    let masters = error.report().into_iter().flat_map(|all| all.masters());
    let mut faults = masters.filter_map(|master| master.fault.as_ref());
    faults.any(|fault| matches!(fault, Fault::Unsafe { risk, .. } if *risk == Risk::Eviction))
}
