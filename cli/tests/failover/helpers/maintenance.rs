//! Runs one maintenance under 20 requests a second, and reports for how long they had to wait.

use std::cell::Cell;
use std::future::pending;
use std::pin::pin;
use std::rc::Rc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{join, maybe_done};
use redquorum::Redlock;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use crate::holder::Holder;
use crate::load::{self, Request, every};
use crate::support::wait::eventually;
use crate::target::{Target, until_new_clients_vote};
use crate::{RECOVERY, SECOND, contender};

/// This lock is released after the event. Once a contender has it, its own pause is over.
const SIGNAL: &str = "signal";

/// The quarantine and the overlap of one address with replicas.
pub const FULL_PAUSE: Duration = Duration::from_secs(25);

/// The traffic of two maintenances would compete for the CPU, and lengthen their pauses. So they
/// overlap only while they wait: for the first quarantine, and for the last keys to expire.
static TRAFFIC: Mutex<()> = Mutex::const_new(());

pub struct Maintenance<'a> {
    target: &'a Target,
    is_beside_release: bool,
}

#[must_use]
pub struct Report {
    began: Instant,
    ended: Instant,
    /// For free locks, by a running client.
    requests: Vec<Request>,
    /// For a lock that two running clients share.
    turns: Vec<Request>,
    /// Processes that started during the event.
    early: Vec<Request>,
    /// A process that started 5 s after it.
    newcomer: Request,
    lost: Vec<String>,
    /// Jobs under `once` that were not skipped when they were started again.
    repeated: Vec<String>,
}

impl<'a> Maintenance<'a> {
    pub fn on(target: &'a Target) -> Self {
        Self {
            target,
            is_beside_release: false,
        }
    }

    /// A released version contends for the long-held locks too.
    pub fn beside_release(self) -> Self {
        Self {
            is_beside_release: true,
            ..self
        }
    }

    /// Panics if a lock has two holders, if a fencing token does not rise, or if a contender
    /// doesn't get all locks in the end.
    pub async fn run(self, event: impl Future<Output = ()>) -> Report {
        until_new_clients_vote(self.target).await;
        let traffic = TRAFFIC.lock().await;
        let service = self.target.client().await;
        let rival = self.target.client().await;
        let holder = Holder::start(self.target).await;
        let signal = service.lock(SIGNAL).auto_extend().await.unwrap();
        let names = [holder.names(), vec![SIGNAL.to_owned()]].concat();
        let holder = Rc::new(holder);
        let watched = Rc::downgrade(&holder);
        let signals = Cell::new(0);
        let granted = |name: &str| {
            let is_held = watched.upgrade().is_some_and(|holder| holder.holds(name));
            assert!(!is_held, "two holders of {name}");
            signals.set(signals.get() + usize::from(name == SIGNAL));
        };
        let released = async {
            if self.is_beside_release {
                contender::released(self.target, names.clone(), granted).await;
            }
        };
        let current = contender::current(&rival, names.clone(), granted);
        let mut contention = pin!(maybe_done(join(current, released)));
        let aftermath = async {
            let is_shared = signals.get() > 0 && signal.is_valid();
            assert!(!is_shared, "two holders of {SIGNAL}");
            drop(signal);
            eventually("each contender gets a lock", async || {
                signals.get() == 1 + usize::from(self.is_beside_release)
            })
            .await;
            holder.until_decided().await;
        };
        let mut report = tokio::select! {
            report = self.measure(&service, &rival, event, aftermath) => report,
            never = contention.as_mut().then(|()| pending()) => never,
        };
        report.lost.extend(holder.lost());
        report.print();
        Rc::into_inner(holder).unwrap().end().await;
        drop(traffic);
        let served = timeout(RECOVERY, contention).await;
        served.expect("each contender gets all locks in the end");
        report
    }

    /// The load begins 3 s before the event. It outlasts `aftermath`, and the time that Sentinel
    /// takes to demote a primary.
    async fn measure(
        &self,
        service: &Redlock,
        rival: &Redlock,
        event: impl Future<Output = ()>,
        aftermath: impl Future<Output = ()>,
    ) -> Report {
        let has_ended = Cell::new(false);
        let is_over = Cell::new(false);
        let course = async {
            sleep(3 * SECOND).await;
            let began = Instant::now();
            let early = every(SECOND / 4, &has_ended, |number| {
                load::new_process(self.target, format!("early{number}"))
            });
            let rest = async {
                event.await;
                has_ended.set(true);
                let ended = Instant::now();
                let newcomer = async {
                    sleep(5 * SECOND).await;
                    load::new_process(self.target, "newcomer".to_owned()).await
                };
                let (newcomer, (), ()) = tokio::join!(newcomer, aftermath, sleep(12 * SECOND));
                (ended, newcomer)
            };
            let (early, (ended, newcomer)) = join(early, rest).await;
            is_over.set(true);
            (began, ended, early, newcomer)
        };
        let ((began, ended, early, newcomer), short, guards, turns) = tokio::join!(
            course,
            every(SECOND / 20, &is_over, |number| load::short_request(
                service.clone(),
                number
            )),
            every(SECOND, &is_over, |number| load::plain_guard(
                service.clone(),
                rival.clone(),
                number
            )),
            load::take_turns([service, rival], &is_over),
        );
        let (mut requests, losses): (Vec<_>, Vec<_>) = guards.into_iter().unzip();
        let repeated = load::repeated_jobs(rival, &short).await;
        requests.extend(short.into_iter().map(|(_, request)| request));
        let granted = || turns.iter().filter(|turn| turn.error.is_none());
        assert!(
            granted().any(|turn| turn.began + turn.took < began)
                && granted().any(|turn| turn.began + turn.took > ended),
            "no fencing tokens from before and after the event"
        );
        Report {
            began,
            ended,
            repeated,
            requests,
            turns,
            early,
            newcomer,
            lost: losses.into_iter().flatten().collect(),
        }
    }
}

impl Report {
    fn all(&self) -> impl Iterator<Item = &Request> {
        self.requests
            .iter()
            .chain(&self.turns)
            .chain(&self.early)
            .chain([&self.newcomer])
    }

    fn print(&self) {
        let longest = |requests: &[Request]| requests.iter().map(|it| it.took).max().unwrap();
        println!(
            "{}: the event took {:.2?}; the longest of {} requests {:.2?}, of {} turns {:.2?}, of {} processes during the event \
             {:.2?}; the newcomer {:.2?}; the next grant came after {:.2?}; {} locks were lost, {} jobs repeated",
            std::thread::current().name().unwrap_or_default(),
            self.ended - self.began,
            self.requests.len(),
            longest(&self.requests),
            self.turns.len(),
            longest(&self.turns),
            self.early.len(),
            longest(&self.early),
            self.newcomer.took,
            self.pause(),
            self.lost.len(),
            self.repeated.len(),
        );
    }

    /// From the start of the event to the first grant of a request that was made after it.
    pub fn pause(&self) -> Duration {
        let later = self
            .all()
            .filter(|it| it.began >= self.ended && it.error.is_none());
        let first = later.map(|it| it.began + it.took).min();
        first.expect("a lock is granted after the event") - self.began
    }

    /// No request failed, in running clients or in new processes.
    #[track_caller]
    pub fn assert_all_granted(&self) {
        let failed = Vec::from_iter(self.all().filter(|it| it.error.is_some()));
        assert!(
            failed.is_empty(),
            "{} failed, such as {:?}",
            failed.len(),
            failed[0]
        );
    }

    /// The same, and the newcomer and all before it had their locks while a full pause would last.
    #[track_caller]
    pub fn assert_pause_skipped(&self) {
        self.assert_all_granted();
        for request in self.all().filter(|it| it.began <= self.newcomer.began) {
            let granted = request.began + request.took;
            assert!(granted < self.began + FULL_PAUSE, "{request:?}");
        }
    }

    /// No request failed or took longer than this.
    #[track_caller]
    pub fn assert_granted_within(&self, limit: Duration) {
        self.assert_all_granted();
        // The whole list shows whether one request, one connection or all clients were slow.
        let mut slow = Vec::from_iter(self.all().filter(|it| it.took > limit));
        slow.sort_by_key(|it| it.began);
        let lines = Vec::from_iter(slow.iter().map(|it| format!("{it:?}")));
        assert!(slow.is_empty(), "over {limit:?}:\n{}", lines.join("\n"));
    }

    #[track_caller]
    pub fn assert_none_lost(&self) {
        assert!(self.lost.is_empty(), "lost: {:#?}", self.lost);
    }

    #[track_caller]
    pub fn assert_none_repeated(&self) {
        assert!(self.repeated.is_empty(), "not skipped: {:?}", self.repeated);
    }

    /// No request took over 3 s, and all locks and markers are still there.
    #[track_caller]
    pub fn assert_no_outage(&self) {
        self.assert_granted_within(3 * SECOND);
        self.assert_none_lost();
        self.assert_none_repeated();
    }
}
