//! A process that contends for a lock: this program, executed again. Moments are those of
//! `clock::now`.

use std::error::Error;
use std::time::Duration;
use std::{process, thread};

use redquorum::{Guard, Wait};
use redquorum_benches::support::process::{Process, answer, requests, this_program};
use redquorum_benches::{Client, Masters, Subject, TTL, clock, support};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Makes this program a contender.
pub const ARGUMENT: &str = "contender";

/// What a contender is told. It answers `()` when it is connected.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    pub subject: Subject,
    pub urls: Vec<String>,
    pub masters: Masters,
    pub tasks: usize,
    pub want: Want,
    /// How long each task holds the lock. The list is repeated for further tasks.
    pub sections: Vec<Duration>,
    /// A section is a *blocking* sleep, since tokio's timer would make 2 ms of 1 ms.
    pub blocks: bool,
    /// Between having had the lock and asking for it again.
    pub pause: Duration,
}

/// What a task acquires.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Want {
    Lock,
    FairLock,
    FencedLock,
    Permit(usize),
    /// A random one of this many resources.
    AnyOf(usize),
    /// All of them by `lock_all`, named in a rotated order.
    AllOf(usize),
    /// All of them one by one, in sorted order.
    EachOf(usize),
}

impl Want {
    async fn hold(
        self,
        client: &Client,
        section: impl Future<Output = ()>,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let redlock = || client.redlock().expect("only redquorum has this kind");
        let name = |number: usize| format!("{number:03}");
        let any = |count| support::rng::random() as usize % count;
        match self {
            Self::Lock => client.hold("lock", TTL, section).await?,
            Self::FairLock => {
                let guard = redlock().lock("lock").ttl(TTL).fair().await?;
                section.await;
                guard.release().await?;
            }
            Self::FencedLock => {
                let guard = redlock().lock("lock").fenced().await?;
                section.await;
                guard.release().await?;
            }
            Self::AnyOf(count) => client.hold(&name(any(count)), TTL, section).await?,
            Self::Permit(permits) => {
                let permit = redlock().lock("lock").one_of(permits).await?;
                section.await;
                permit.release().await?;
            }
            Self::AllOf(count) => {
                let first = any(count);
                let guards = redlock()
                    .lock_all((first..count).chain(0..first).map(name))
                    .await?;
                section.await;
                guards.release().await?;
            }
            Self::EachOf(count) => {
                let mut guards = Vec::new();
                for number in 0..count {
                    guards.push(redlock().lock(name(number)).await?);
                }
                section.await;
                futures::future::try_join_all(guards.into_iter().map(Guard::release)).await?;
            }
        }
        Ok(())
    }
}

/// Starts a process for each job, and waits until all are connected.
pub async fn start(jobs: impl IntoIterator<Item = Job>) -> Vec<Process> {
    let mut contenders = Vec::new();
    for job in jobs {
        let mut contender = Process::spawn(this_program().arg(ARGUMENT));
        contender.tell(&job).await;
        contenders.push(contender);
    }
    for contender in &mut contenders {
        let () = contender.answer().await;
    }
    contenders
}

/// Lets the contenders contend for so many seconds.
pub async fn begin(contenders: &mut [Process], seconds: f64) -> Term {
    // Soon, so that all start together.
    let from = clock::now() + 0.1;
    let until = from + seconds;
    for contender in contenders {
        contender.tell(&Term { from, until }).await;
    }
    Term { from, until }
}

/// Waits for the end of the term, and returns the tenures of each contender.
pub async fn tenures(contenders: &mut [Process]) -> Vec<Vec<Tenure>> {
    let mut tenures = Vec::new();
    for contender in contenders {
        tenures.push(contender.answer().await);
    }
    tenures
}

/// When a contender contends. It answers what its tasks did: `Vec<Tenure>`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Term {
    pub from: f64,
    pub until: f64,
}

/// A task's having the lock once.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Tenure {
    /// The process, and the number of the task in it.
    pub owner: (u32, usize),
    /// How long it means to hold the lock, in seconds.
    pub section: f64,
    pub asked: f64,
    /// None if the task still waited in the end.
    pub granted: Option<f64>,
    /// When the task began to release the lock.
    pub left: f64,
}

pub async fn run() {
    let job: Job = told();
    let client = job.subject.connect(&job.urls, job.masters, Wait::Forever);
    let client = client.await;
    answer(&());
    let term = told();
    let tasks = (0..job.tasks).map(|task| contend(client.clone(), task, job.clone(), term));
    answer(&tasks.collect::<JoinSet<_>>().join_all().await.concat());
}

fn told<T: DeserializeOwned>() -> T {
    requests().next().expect("the parent lives")
}

async fn contend(client: Client, task: usize, job: Job, term: Term) -> Vec<Tenure> {
    let time_to = |moment: f64| Duration::from_secs_f64((moment - clock::now()).max(0.0));
    sleep(time_to(term.from)).await;
    let length = job.sections[task % job.sections.len()];
    let mut tenures = Vec::new();
    while clock::now() < term.until {
        let mut tenure = Tenure {
            owner: (process::id(), task),
            section: length.as_secs_f64(),
            asked: clock::now(),
            granted: None,
            left: term.until,
        };
        let section = async {
            tenure.granted = Some(clock::now());
            if job.blocks {
                thread::sleep(length);
            } else {
                sleep(length).await;
            }
            tenure.left = clock::now();
        };
        // An error is that of a release that too few masters confirmed: others wait meanwhile.
        let _ = timeout(time_to(term.until), job.want.hold(&client, section)).await;
        tenures.push(tenure);
        if !job.pause.is_zero() {
            sleep(job.pause).await;
        }
    }
    tenures
}
