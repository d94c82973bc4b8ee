//! Fair requests of several processes for one lock, and the check of their order (P3). The times
//! are exact only on virtual time.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use redquorum::{Guard, LockError, Redlock, Request, Retry, Wait};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::rng::Rng;
use crate::time::{SECOND, ms};

/// A fair request is not overtaken by one that was made more than this much later.
const TOLERANCE: Duration = ms(100);

/// The longest round trip in these tests.
const LONGEST_READ: Duration = ms(30);

/// How a request is made.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Style {
    Guard,
    Fenced,
    Section,
    /// The request gives up after this time.
    ShortWait(Duration),
    /// The request is dropped after this time.
    Cancelled(Duration),
    Attempts(u32),
    /// The attempts and the backoff are set.
    Paced,
    MaxOutage,
    /// A request without `fair`, which is promised nothing.
    NotFair,
}

impl Style {
    fn any(dice: &mut Rng) -> Self {
        match dice.below(12) {
            0 | 1 => Self::Fenced,
            2 | 3 => Self::Section,
            4 => Self::ShortWait(dice.millis(1, 600)),
            5 => Self::Cancelled(dice.millis(0, 600)),
            6 => Self::Attempts(1 + dice.below(3) as u32),
            7 => Self::Paced,
            8 => Self::MaxOutage,
            _ => Self::Guard,
        }
    }

    fn may_give_up(self) -> bool {
        use Style::{Attempts, Cancelled, Paced, ShortWait};
        matches!(self, ShortWait(_) | Cancelled(_) | Attempts(_) | Paced)
    }

    async fn acquire(self, request: Request) -> Option<Result<Guard, LockError>> {
        let fair = request.clone().fair();
        let paced = Retry::default().attempts(20).base(ms(30)).cap(ms(60));
        Some(match self {
            Self::Guard | Self::Section => fair.await,
            Self::Fenced => request.fenced().fair().await.map(Guard::from),
            Self::ShortWait(wait) => fair.wait(wait).await,
            Self::Cancelled(after) => timeout(after, fair).await.ok()?,
            Self::Attempts(most) => fair.retry(Retry::default().attempts(most)).await,
            Self::Paced => fair.retry(paced).await,
            Self::MaxOutage => fair.max_outage(SECOND).await,
            Self::NotFair => request.await,
        })
    }
}

#[derive(Debug)]
struct Record {
    process: usize,
    style: Style,
    asked: Duration,
    /// When the request was served, or gave up.
    ended: Duration,
    was_served: bool,
}

/// The requests for the lock `a` that have ended.
#[derive(Clone)]
pub struct Ledger {
    began: Instant,
    records: Arc<Mutex<Vec<Record>>>,
}

impl Ledger {
    pub fn new() -> Self {
        Self {
            began: Instant::now(),
            records: Arc::default(),
        }
    }

    /// Makes a request with the default wait, and holds the lock for `section`.
    pub async fn request(self, process: usize, request: Request, style: Style, section: Duration) {
        let asked = self.began.elapsed();
        let record = |ended, was_served| {
            self.records.lock().unwrap().push(Record {
                process,
                style,
                asked,
                ended,
                was_served,
            });
        };
        let work = async {
            record(self.began.elapsed(), true);
            if !section.is_zero() {
                sleep(section).await;
            }
        };
        if style == Style::Section {
            return request.fair().hold(|_| work).await.unwrap();
        }
        match style.acquire(request).await {
            Some(Ok(_guard)) => work.await,
            Some(Err(error)) if !error.is_busy() || !style.may_give_up() => {
                panic!("{style:?} of process {process}, made at {asked:?}: {error}")
            }
            // The request has left the queue before it read the key for its error.
            Some(Err(LockError::WaitedTooLong { waited, .. })) => record(asked + waited, false),
            Some(Err(_)) => record(self.began.elapsed().saturating_sub(LONGEST_READ), false),
            None => record(self.began.elapsed(), false),
        }
    }

    /// The pairs of a fair request and a later request that has overtaken it.
    pub fn overtakings(&self) -> Vec<String> {
        let records = self.records.lock().unwrap();
        assert!(records.iter().any(|record| record.was_served));
        let mut pairs = Vec::new();
        for later in records.iter().filter(|record| record.was_served) {
            for fair in records.iter().filter(|fair| fair.style != Style::NotFair) {
                if fair.asked + TOLERANCE < later.asked && later.ended < fair.ended {
                    let (one, other) = (fair.process, later.process);
                    pairs.push(format!("{other} overtook {one}: {later:?}, {fair:?}"));
                }
            }
        }
        pairs
    }
}

/// One process gets 100 requests of 100 ms at once. From 2 s on, another asks again and again.
pub async fn burst(processes: [&Redlock; 2], styles: [Style; 2]) -> Ledger {
    let ledger = Ledger::new();
    let request = |process: usize| {
        let request = processes[process].lock("a");
        ledger
            .clone()
            .request(process, request, styles[process], ms(100))
    };
    let burst: JoinSet<_> = (0..100).map(|_| request(0)).collect();
    let others = async {
        sleep(2 * SECOND).await;
        while ledger.began.elapsed() < 12 * SECOND {
            request(1).await;
        }
    };
    tokio::join!(burst.join_all(), others);
    ledger
}

/// For three seconds, each process gets bursts of requests in all styles. Their sections are as a
/// rule short, so that the lock often changes hands, and sometimes as long as a poll interval.
/// Each of the `unfair` processes makes one request, while the lock is held, so that it queues.
pub async fn rush(seed: u64, processes: &[Redlock], unfair: &[Redlock]) -> Ledger {
    let mut dice = Rng::of(seed);
    let ledger = Ledger::new();
    let mut tasks = JoinSet::new();
    if !unfair.is_empty() {
        let request = processes[0].lock("a");
        tasks.spawn(ledger.clone().request(0, request, Style::Guard, 2 * SECOND));
    }
    for (number, redlock) in unfair.iter().enumerate() {
        let (process, request) = (
            processes.len() + number,
            redlock.lock("a").wait(Wait::Forever),
        );
        let asking = ledger
            .clone()
            .request(process, request, Style::NotFair, ms(5));
        let delay = dice.millis(100, 1900);
        tasks.spawn(async move {
            sleep(delay).await;
            asking.await;
        });
    }
    let longest = *dice.pick(&[0, 2, 20, 60]);
    while ledger.began.elapsed() < 3 * SECOND {
        let process = dice.index(processes.len());
        for _ in 0..*dice.pick(&[1, 1, 1, 2, 2, 8, 64]) {
            let section = match dice.below(200) {
                0 => SECOND,
                1 => dice.millis(1000, 2500),
                _ => dice.millis(0, longest),
            };
            let request = processes[process].lock("a").wait(Wait::Forever);
            tasks.spawn(
                ledger
                    .clone()
                    .request(process, request, Style::any(&mut dice), section),
            );
        }
        sleep(dice.millis(0, 400)).await;
    }
    tasks.join_all().await;
    ledger
}
