//! The worker processes, as their parent sees them.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rustix::process::Signal;
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;

use crate::WORKER;
use crate::broken_rule::Rule;
use crate::log_pipe::LogPipe;
use crate::protocol::{Id, Job, Report};
use crate::support::process::{Answers, Process, this_program};
use crate::support::rng::Rng;

/// How long a process may take to do what needs no lock.
const PATIENCE: Duration = Duration::from_secs(20);

/// What comes from the workers.
#[derive(Debug)]
pub enum News {
    Said {
        worker: Id,
        report: Report,
    },
    /// It is killed now.
    Killed {
        worker: Id,
    },
    /// It has ended, and all that it has said was passed on.
    Gone {
        worker: Id,
    },
}

/// Workers on seats: who dies is replaced.
pub struct WorkerPool {
    job: Job,
    seats: Vec<Mutex<Worker>>,
    started: AtomicUsize,
    news: mpsc::Sender<News>,
}

/// Dropping it kills the process.
struct Worker {
    id: Id,
    process: Process,
    log: LogPipe,
}

impl WorkerPool {
    pub fn start(job: Job, seats: usize, news: mpsc::Sender<News>) -> Self {
        let mut pool = Self {
            job,
            seats: Vec::new(),
            started: AtomicUsize::new(0),
            news,
        };
        for seat in 0..seats {
            let worker = pool.worker(seat);
            pool.seats.push(Mutex::new(worker));
        }
        pool
    }

    pub async fn begin(&self) {
        for (seat, worker) in self.seats.iter().enumerate() {
            worker.lock().await.say(&self.job_of(seat)).await;
        }
    }

    pub fn seats(&self) -> usize {
        self.seats.len()
    }

    /// Stops a process (`SIGSTOP`).
    pub async fn stop(&self, seat: usize) {
        self.seats[seat].lock().await.process.signal(Signal::STOP);
    }

    /// Lets it go on.
    pub async fn cont(&self, seat: usize) {
        self.seats[seat].lock().await.process.signal(Signal::CONT);
    }

    /// Makes each write to a worker's log block, for this long.
    pub async fn stall_log(&self, seat: usize, length: Duration) {
        self.seats[seat].lock().await.log.stall(length).await;
    }

    /// Makes each write to a worker's log fail, for this long.
    pub async fn fill_log(&self, seat: usize, length: Duration) {
        self.seats[seat].lock().await.log.fail(length).await;
    }

    /// How many lines the present worker of each seat has logged.
    pub async fn logged_lines(&self) -> Vec<usize> {
        let mut lines = Vec::new();
        for seat in &self.seats {
            lines.push(seat.lock().await.log.lines());
        }
        lines
    }

    /// Kills a process (`SIGKILL`) and starts another in its place.
    pub async fn replace(&self, seat: usize) {
        let mut worker = self.seats[seat].lock().await;
        let killed = News::Killed { worker: worker.id };
        let _ = self.news.send(killed).await;
        worker.process.signal(Signal::KILL);
        worker.process.wait().await;
        *worker = self.worker(seat);
        worker.say(&self.job_of(seat)).await;
    }

    /// Has all of them end what they are at, and begin nothing more; the second time, take their
    /// leave.
    pub async fn next(&self) {
        for seat in &self.seats {
            seat.lock().await.say(&"next").await;
        }
    }

    /// Lets the processes end; says which did not as they should.
    pub async fn dismiss(&self) -> Vec<String> {
        let mut faults = Vec::new();
        for (seat, worker) in self.seats.iter().enumerate() {
            let mut worker = worker.lock().await;
            match timeout(PATIENCE, worker.process.wait()).await {
                Ok(status) if status.success() => {}
                Ok(status) => faults.push(format!("worker {seat} ended with {status:?}")),
                Err(_) => faults.push(format!("worker {seat} does not end")),
            }
        }
        faults
    }

    fn worker(&self, seat: usize) -> Worker {
        let number = self.started.fetch_add(1, Ordering::Relaxed);
        let id = Id { seat, number };
        let (worker, output) = Worker::start(id, self.job.broken);
        tokio::spawn(pass_on(id, output, self.news.clone()));
        worker
    }

    /// Another seed for each process.
    fn job_of(&self, seat: usize) -> Job {
        let turn = self.started.load(Ordering::Relaxed) * self.seats.len() + seat;
        let seed = Rng::of(self.job.seed.wrapping_add(turn as u64)).number();
        Job {
            seed,
            ..self.job.clone()
        }
    }
}

impl Worker {
    /// Starts this program again.
    fn start(id: Id, broken: Option<Rule>) -> (Self, Answers) {
        let (log, stderr) = LogPipe::open();
        let mut process = Process::spawn(
            this_program()
                .arg(WORKER)
                .env("RQ_BREAK", broken.map_or("nothing", Rule::name))
                .stderr(stderr)
                .process_group(0),
        );
        let answers = process.take_answers();
        (Self { id, process, log }, answers)
    }

    async fn say(&mut self, what: &impl serde::Serialize) {
        // Whether it has ended, its output tells.
        let _ = self.process.try_tell(what).await;
    }
}

/// Passes on what a worker says, until it has ended.
async fn pass_on(worker: Id, mut answers: Answers, news: mpsc::Sender<News>) {
    while let Some(report) = answers.next().await {
        let _ = news.send(News::Said { worker, report }).await;
    }
    let _ = news.send(News::Gone { worker }).await;
}
