//! What every kind of lock does while it waits: one suite, run for each kind.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::future::join_all;
use redquorum::{LockError, Redlock, Wait};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::support::crowd::{LONG, connected};
use crate::support::fleet::Fleet;
use crate::support::wait::eventually;
use crate::support::{self, inspect};

const TTL: Duration = Duration::from_secs(60);

/// A waiter that has just joined a queue, and is not woken, polls after a second.
const BEFORE_A_POLL: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Plain,
    Fenced,
    Shared,
    OneOf(usize),
    /// All of so many permits.
    SomeOf(usize),
    AllOf(usize),
}

type Held = Box<dyn Send>;

impl Kind {
    async fn acquire(self, redlock: &Redlock, wait: Wait) -> Result<Held, LockError> {
        let request = redlock.lock("a").ttl(TTL).wait(wait);
        Ok(match self {
            Self::Plain => Box::new(request.await?),
            Self::Fenced => Box::new(request.fenced().await?),
            Self::Shared => Box::new(request.shared().await?),
            Self::OneOf(permits) => Box::new(request.one_of(permits).await?),
            Self::SomeOf(permits) => Box::new(request.some_of(permits, permits).await?),
            Self::AllOf(count) => {
                let names = (1..=count).rev().map(|length| "a".repeat(length));
                Box::new(redlock.lock_all(names).ttl(TTL).wait(wait).await?)
            }
        })
    }

    fn spawn(self, redlock: &Redlock) -> JoinHandle<Held> {
        let redlock = redlock.clone();
        tokio::spawn(async move { self.acquire(&redlock, Wait::Forever).await.unwrap() })
    }

    /// The kind that excludes this one.
    fn rival(self) -> Self {
        if self == Self::Shared {
            Self::Plain
        } else {
            self
        }
    }

    fn queue(self) -> &'static str {
        match self {
            Self::OneOf(_) | Self::SomeOf(_) => "{a}:permit:any",
            _ => "a",
        }
    }
}

/// Masters with room for one more holder: of a semaphore, all permits but the first are held.
struct Scene {
    kind: Kind,
    fleet: Fleet,
    here: Redlock,
    _others: Vec<redquorum::Guard>,
}

impl Scene {
    async fn new(kind: Kind, masters: usize) -> Self {
        let fleet = Fleet::start(masters).await;
        let here = connected(&fleet).await;
        let mut others = Vec::new();
        if let Kind::OneOf(permits) = kind {
            for number in 1..permits {
                others.push(
                    here.lock(format!("{{a}}:permit:{number}"))
                        .ttl(TTL)
                        .await
                        .unwrap(),
                );
            }
        }
        Self {
            kind,
            fleet,
            here,
            _others: others,
        }
    }

    async fn block(&self) -> Held {
        served(self.kind.rival().spawn(&self.here)).await
    }

    async fn queued(&self, processes: usize) {
        self.fleet
            .wait_until_queued(self.kind.queue(), processes)
            .await;
    }

    fn key(&self) -> &'static str {
        match self.kind {
            Kind::OneOf(_) | Kind::SomeOf(_) => "{a}:permit:0",
            _ => "a",
        }
    }
}

async fn served<T>(waiter: JoinHandle<T>) -> T {
    timeout(2 * LONG, waiter)
        .await
        .expect("it is served")
        .unwrap()
}

fn assert_woken(mut waits: Vec<Duration>) {
    waits.sort();
    assert!(
        waits[waits.len() / 2] < BEFORE_A_POLL,
        "it polled: {waits:?}"
    );
}

async fn a_release_wakes_the_waiter(kind: Kind) {
    let scene = Scene::new(kind, 1).await;
    let there = connected(&scene.fleet).await;
    let mut waits = Vec::new();
    for _ in 0..5 {
        let held = scene.block().await;
        let waiter = kind.spawn(&there);
        scene.queued(1).await;
        let released = Instant::now();
        drop(held);
        let won = served(waiter).await;
        waits.push(released.elapsed());
        drop(won);
        there.settled().await;
        scene.queued(0).await;
    }
    assert_woken(waits);
}

fn runtime_with_one_worker() -> Runtime {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(1).enable_all().build().unwrap()
}

/// Blocks the runtime's only worker until the result is dropped.
async fn block_worker(runtime: &Runtime) -> std::sync::mpsc::Sender<()> {
    let (unblock, blocked) = std::sync::mpsc::channel();
    let (started, is_blocked) = tokio::sync::oneshot::channel();
    runtime.spawn(async move { (started.send(()), blocked.recv()) });
    is_blocked.await.unwrap();
    unblock
}

/// The holder's runtime is blocked, so its release is retried on the library's connections. The waiter has joined over those.
async fn a_retried_release_wakes_the_waiter(kind: Kind) {
    let scene = Scene::new(kind, 1).await;
    let other = runtime_with_one_worker();
    let mut waits = Vec::new();
    for _ in 0..5 {
        let holder = {
            let _entered = other.enter();
            kind.rival().spawn(&scene.here)
        };
        let held = served(holder).await;
        let _unblock = block_worker(&other).await;
        let waiter = kind.spawn(&scene.here);
        let released = Instant::now();
        drop(held);
        drop(served(waiter).await);
        waits.push(released.elapsed());
        scene.here.settled().await;
    }
    other.shutdown_background();
    assert_woken(waits);
}

async fn a_release_by_another_library_wakes_the_waiter(kind: Kind) {
    let scene = Scene::new(kind, 1).await;
    let url = scene.fleet[0].url();
    let mut waits = Vec::new();
    for _ in 0..5 {
        let () = inspect::ask(
            &url,
            redis::cmd("SET")
                .arg(scene.key())
                .arg(&["theirs", "PX", "600000"]),
        )
        .await;
        let waiter = kind.spawn(&scene.here);
        scene.queued(1).await;
        let released = Instant::now();
        let () = inspect::ask(&url, redis::cmd("DEL").arg(scene.key())).await;
        drop(served(waiter).await);
        waits.push(released.elapsed());
        scene.here.settled().await;
        scene.queued(0).await;
    }
    assert_woken(waits);
}

async fn processes_are_served_in_order_and_cancelled_ones_are_skipped(kind: Kind) {
    let scene = Scene::new(kind, 1).await;
    let processes = join_all((0..5).map(|_| connected(&scene.fleet))).await;
    let held = scene.block().await;
    let order = Arc::new(Mutex::new(Vec::new()));
    let mut waiters = Vec::new();
    for (number, redlock) in processes.iter().cloned().enumerate() {
        let (kind, order) = ([kind, kind.rival()][number % 2], order.clone());
        waiters.push(tokio::spawn(async move {
            let _held = kind.acquire(&redlock, Wait::Forever).await.unwrap();
            order.lock().unwrap().push(number);
        }));
        scene.queued(number + 1).await;
    }
    waiters.remove(2).abort();
    scene.queued(4).await;
    drop(held);
    join_all(waiters.into_iter().map(served)).await;
    assert_eq!(*order.lock().unwrap(), [0, 1, 3, 4]);
    scene.queued(0).await;
}

async fn tasks_are_served_in_order(kind: Kind) {
    let scene = Scene::new(kind, 1).await;
    let there = connected(&scene.fleet).await;
    let held = scene.block().await;
    let order = Arc::new(Mutex::new(Vec::new()));
    let mut waiters = Vec::new();
    for number in 0..8 {
        let (kind, order, there) = (
            [kind, kind.rival()][number % 2],
            order.clone(),
            there.clone(),
        );
        waiters.push(tokio::spawn(async move {
            let _held = kind.acquire(&there, Wait::Forever).await.unwrap();
            order.lock().unwrap().push(number);
        }));
        scene.queued(1).await;
    }
    drop(held);
    join_all(waiters.into_iter().map(served)).await;
    assert_eq!(*order.lock().unwrap(), Vec::from_iter(0..8));
}

/// Three waiters are still subscribed, but never act, as after SIGSTOP.
async fn s19_silent_waiters_lose_their_places(kind: Kind) {
    let scene = Scene::new(kind, 1).await;
    let master = &scene.fleet[0];
    let _reader = match kind {
        Kind::Shared => Some(served(kind.spawn(&scene.here)).await),
        _ => None,
    };
    let held = match kind {
        Kind::Shared => None,
        _ => Some(scene.block().await),
    };
    let mut silent = master.client().get_async_pubsub().await.unwrap();
    let queue = redquorum::core::helper_key(kind.queue().as_bytes(), "queue");
    for number in 1..=3 {
        let channel = format!("redquorum:{number:012}");
        silent.subscribe(&channel).await.unwrap();
        let () = inspect::ask(
            &master.url(),
            redis::cmd("ZADD").arg(&queue).arg(number).arg(channel),
        )
        .await;
    }
    let waiter = kind.spawn(&connected(&scene.fleet).await);
    scene.queued(4).await;
    drop(held);
    served(waiter).await;
    // Each join of a semaphore has one MGET, and each join of another lock one PEXPIRE unless it is the last.
    let polls = match master.commandstats("mget").await {
        0 => master.commandstats("pexpire").await,
        joins => joins - 1,
    };
    assert!(polls <= 6, "{polls} polls");
}

async fn a_hung_minority_does_not_refuse_a_new_client(kind: Kind) {
    let mut scene = Scene::new(kind, 3).await;
    scene.fleet[0].stop();
    let builder = support::builder().masters(scene.fleet.urls());
    // Waiting for either timeout fails the test.
    let new = builder
        .master_timeout(LONG)
        .connect_timeout(TTL)
        .build()
        .unwrap();
    for _ in 0..5 {
        let attempt = timeout(LONG, kind.acquire(&new, Wait::No)).await;
        drop(
            attempt
                .expect("it does not wait for the hung master")
                .unwrap(),
        );
        inspect::assert_free(&scene.fleet.urls()[1..], scene.key(), LONG).await;
    }
}

/// One module for each behaviour, with one test for each kind.
macro_rules! for_all_kinds {
    ($($behaviour:ident),+) => {$(
        mod $behaviour {
            for_all_kinds!($behaviour: plain Plain, fenced Fenced, shared Shared,
                one_of_2 OneOf(2), one_of_64 OneOf(64), all_of_3 AllOf(3));
        }
    )+};
    ($behaviour:ident: $($name:ident $kind:ident $(($count:literal))?),+) => {$(
        #[tokio::test]
        async fn $name() {
            super::$behaviour(super::Kind::$kind $(($count))?).await;
        }
    )+};
}

for_all_kinds!(
    a_release_wakes_the_waiter,
    a_retried_release_wakes_the_waiter,
    a_release_by_another_library_wakes_the_waiter,
    processes_are_served_in_order_and_cancelled_ones_are_skipped,
    tasks_are_served_in_order,
    s19_silent_waiters_lose_their_places,
    a_hung_minority_does_not_refuse_a_new_client
);

/// Only the request whose turn it is waits in the semaphore's queue, so the tests that count several waiters there don't apply.
mod some_of_3 {
    use super::Kind::SomeOf;

    #[tokio::test]
    async fn a_release_wakes_the_waiter() {
        super::a_release_wakes_the_waiter(SomeOf(3)).await;
    }

    #[tokio::test]
    async fn a_release_by_another_library_wakes_the_waiter() {
        super::a_release_by_another_library_wakes_the_waiter(SomeOf(3)).await;
    }

    #[tokio::test]
    async fn tasks_are_served_in_order() {
        super::tasks_are_served_in_order(SomeOf(3)).await;
    }

    #[tokio::test]
    async fn a_hung_minority_does_not_refuse_a_new_client() {
        super::a_hung_minority_does_not_refuse_a_new_client(SomeOf(3)).await;
    }
}

#[tokio::test]
async fn a_reader_that_tries_once_gives_way_to_a_writer_of_its_own_process() {
    let scene = Scene::new(Kind::Shared, 1).await;
    let reader = served(Kind::Shared.spawn(&scene.here)).await;
    let writer = Kind::Plain.spawn(&scene.here);
    scene.queued(1).await;
    let refused = scene.here.lock("a").shared().try_once().await;
    assert!(
        matches!(refused, Err(LockError::Taken { .. })),
        "{refused:?}"
    );
    drop(reader);
    served(writer).await;
}

/// The holder's runtime is blocked, so the waiter's commands overtake the release.
#[tokio::test]
async fn a_release_wakes_a_waiter_in_another_runtime() {
    let scene = Scene::new(Kind::Plain, 1).await;
    let other = runtime_with_one_worker();
    for waits_before_the_release in [true, false] {
        let mut waits = Vec::new();
        for _ in 0..3 {
            let held = other
                .spawn(scene.here.lock("a").into_future())
                .await
                .unwrap()
                .unwrap();
            let unblock = block_worker(&other).await;
            let waiter = Kind::Plain.spawn(&scene.here);
            if waits_before_the_release {
                tokio::task::yield_now().await;
            }
            drop(held);
            // After the master timeout, the release is retried on other connections, so the waiter may be served already.
            eventually("the waiter has joined", LONG, async || {
                scene.fleet.queued("a").await == 1 || waiter.is_finished()
            })
            .await;
            let released = Instant::now();
            drop(unblock);
            drop(served(waiter).await);
            waits.push(released.elapsed());
            scene.here.settled().await;
        }
        assert_woken(waits);
    }
    other.shutdown_background();
}

/// The holder was woken by this master, and won on the others: its `SET` never arrived here, and its release comes as a retry.
#[tokio::test]
async fn a_retried_release_ends_the_turn_of_a_holder_that_has_no_key() {
    let scene = Scene::new(Kind::Plain, 1).await;
    let (there, other) = (connected(&scene.fleet).await, runtime_with_one_worker());
    let mut waits = Vec::new();
    for _ in 0..5 {
        let held = served(other.spawn(scene.here.lock("a").into_future()));
        let held = held.await.unwrap();
        let _unblock = block_worker(&other).await;
        let waiter = Kind::Plain.spawn(&there);
        scene.queued(1).await;
        let queue = redquorum::core::helper_key(b"a", "queue");
        let woken = format!("redquorum:{}", &held.token()[..12]);
        let url = scene.fleet[0].url();
        let () = inspect::ask(&url, redis::cmd("ZADD").arg(queue).arg(-1).arg(woken)).await;
        let () = inspect::ask(&url, redis::cmd("DEL").arg("a")).await;
        let released = Instant::now();
        drop(held);
        drop(served(waiter).await);
        waits.push(released.elapsed());
        scene.queued(0).await;
    }
    other.shutdown_background();
    assert_woken(waits);
}

#[tokio::test]
async fn permits_are_queued_for_without_the_permission_for_mget() {
    let scene = Scene::new(Kind::OneOf(3), 1).await;
    let deny = redis::cmd("ACL")
        .arg(&["SETUSER", "default", "-mget"])
        .take();
    let () = inspect::ask(&scene.fleet[0].url(), &deny).await;
    let held = scene.block().await;
    let waiter = scene.kind.spawn(&scene.here);
    scene.queued(1).await;
    drop(held);
    served(waiter).await;
}

#[tokio::test]
async fn a_late_reply_to_a_join_causes_no_attempts() {
    let scene = Scene::new(Kind::Plain, 1).await;
    let proxies = scene.fleet.proxies().await;
    let there = support::crowd::connected_to(vec![proxies[0].url()], 1).await;
    let _held = scene.block().await;
    let waiter = Kind::Plain.spawn(&there);
    scene.queued(1).await;
    proxies[0].replies(support::proxy::Flow::Delay(Duration::from_millis(100)));
    let calls = async |command| scene.fleet[0].commandstats(command).await;
    let (attempts, joins) = (calls("set").await, calls("zadd").await);
    support::wait::eventually("it polls", 2 * LONG, async || {
        calls("zadd").await >= joins + 3
    })
    .await;
    assert_eq!(calls("set").await, attempts);
    waiter.abort();
}

#[tokio::test]
async fn limited_attempts_for_a_permit_run_out_behind_another_task() {
    let scene = Scene::new(Kind::OneOf(2), 1).await;
    let _held = scene.block().await;
    let _head = scene.kind.spawn(&scene.here);
    scene.queued(1).await;
    let request = scene
        .here
        .lock("a")
        .one_of(2)
        .retry(redquorum::Retry::default().attempts(2));
    let refused = served(tokio::spawn(request.into_future())).await;
    assert!(
        matches!(refused, Err(LockError::Taken { .. })),
        "{refused:?}"
    );
}

#[tokio::test]
async fn a_permit_that_no_waiter_can_use_is_not_passed_back_and_forth() {
    let scene = Scene::new(Kind::OneOf(2), 1).await;
    let _held = scene.block().await;
    let third = served(Kind::OneOf(3).spawn(&scene.here)).await;
    scene.queued(0).await;
    for _ in 0..2 {
        scene.kind.spawn(&connected(&scene.fleet).await);
    }
    scene.queued(2).await;
    let before = scene.fleet[0].commandstats("evalsha").await;
    drop(third);
    tokio::time::sleep(BEFORE_A_POLL).await;
    let scripts = scene.fleet[0].commandstats("evalsha").await - before;
    assert!(scripts < 20, "{scripts}");
}
