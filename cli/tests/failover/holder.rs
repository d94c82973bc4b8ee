//! Twenty auto-extended locks of all kinds, and a job under `run`.

use std::process::Stdio;
use std::time::{Duration, Instant};

use redquorum::{Guard, Guards, Leadership, Redlock};
use rustix::process::Pid;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Child;

use crate::support::process::is_running;
use crate::support::wait::eventually;
use crate::target::{Target, until_all_vote};
use crate::{LIMIT, SECOND};

const JOB: &str = "job";
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

pub struct Holder {
    single: Vec<Guard>,
    several: Guards,
    leader: Leadership,
    /// The process of the job.
    job: Pid,
    _run: Child,
    redlock: Redlock,
}

impl Holder {
    pub async fn start(target: &Target) -> Self {
        let redlock = target.client();
        until_all_vote(&redlock).await;
        let mut single = Vec::new();
        for round in 0..2 {
            let lock = |kind| redlock.lock(format!("{kind}{round}")).auto_extend();
            let ticket = lock("resumed").await.unwrap().detach(5 * SECOND).await;
            single.extend([
                redlock
                    .resume(&ticket.unwrap())
                    .auto_extend()
                    .await
                    .unwrap(),
                lock("plain").await.unwrap(),
                lock("fenced").fenced().await.unwrap().into(),
                lock("shared").shared().await.unwrap(),
                lock("permit").one_of(1).await.unwrap().into(),
                lock("min-hold").min_hold(5 * SECOND).await.unwrap(),
                // Only the deprecated form hands out its guard.
                #[allow(deprecated)]
                lock("once").once_per(YEAR).await.unwrap().unwrap().guard,
            ]);
        }
        let several = redlock.lock_all(["a", "b", "c", "d", "e"]).auto_extend();
        let mut run = target.command(&["run", JOB, "--", "sh", "-c", "echo $$; exec sleep 600"]);
        let mut run = run.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(run.stdout.take().unwrap()).lines();
        Self {
            single,
            several: several.await.unwrap(),
            leader: redlock.election("leader").campaign().await.unwrap(),
            job: Pid::from_raw(lines.next_line().await.unwrap().unwrap().parse().unwrap()).unwrap(),
            _run: run,
            redlock,
        }
    }

    fn guards(&self) -> impl Iterator<Item = &Guard> {
        let leader: &Guard = &self.leader;
        self.single
            .iter()
            .chain(self.several.iter())
            .chain([leader])
    }

    pub fn names(&self) -> Vec<String> {
        self.guards().map(name).chain([JOB.to_owned()]).collect()
    }

    pub fn holds(&self, wanted: &str) -> bool {
        if wanted == JOB {
            return is_running(self.job);
        }
        self.guards()
            .any(|guard| name(guard) == wanted && guard.is_valid())
    }

    /// The locks that are lost, each with the reason.
    pub fn lost(&self) -> Vec<String> {
        let lost = self.guards().filter(|guard| !guard.is_valid());
        lost.map(|guard| format!("{}: {:?}", name(guard), guard.loss()))
            .chain((!self.holds(JOB)).then(|| JOB.to_owned()))
            .collect()
    }

    /// Waits until each lock is lost, or was extended from now on.
    pub async fn until_decided(&self) {
        for (guard, deadline) in Vec::from_iter(self.guards().map(|guard| (guard, deadline(guard))))
        {
            eventually("it is extended or lost", LIMIT, async || {
                !guard.is_valid() || self::deadline(guard) > deadline + SECOND
            })
            .await;
        }
    }

    /// Releases the library's locks. The job is killed with its `run`, so that lock has to expire.
    pub async fn end(self) {
        let redlock = self.redlock.clone();
        drop(self);
        redlock.settled().await;
    }
}

fn name(guard: &Guard) -> String {
    String::from_utf8(guard.resource().to_vec()).unwrap()
}

fn deadline(guard: &Guard) -> Instant {
    Instant::now() + guard.remaining()
}
