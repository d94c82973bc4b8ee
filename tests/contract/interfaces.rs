//! Each promise to a holder, against each interface through which a program can hold a lock.

use std::fs;
use std::time::Duration;

use redquorum::{LeaseHandle, NamedLocks, Redlock, Wait};
use tokio::runtime::RuntimeFlavor;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use self::Promise::*;
use crate::harness::on_real_servers;
use crate::support::call::Boxed;
use crate::support::client::connect;
use crate::support::fleet::Fleet;
use crate::support::kind::{DAY, Kind};
use crate::support::wait::{LIMIT, eventually};

#[derive(Clone, Copy, Debug)]
enum Promise {
    /// A rival gets the lock after the work, and not before.
    Excludes,
    /// A holder that has lost its lock is told so, and leaves the next holder's lock alone.
    SparesSuccessor,
    /// Work that ends in a panic keeps the lock for the time that it has reserved.
    KeepsReservedTime,
    /// A drain succeeds only once the work has ended.
    DelaysDrain,
    /// Work gets a further lock during a drain, or the drain fails.
    IsNotHalfDoneUnnoticed,
}

/// `None` stands for `NamedLocks`.
const INTERFACES: [Option<Kind>; 4] = [
    Some(Kind::Plain),
    Some(Kind::Run),
    Some(Kind::Blocking),
    None,
];

/// Whether the promise holds for a guard, a section, a blocking call and `NamedLocks`, and the test that
/// checks it for the command. `NamedLocks` can't reserve time, and its locks are meant to outlast a
/// drain. The command has no drain, but waits for its job after a signal.
const TABLE: [(Promise, [bool; 4], &str); 5] = [
    (
        Excludes,
        [true; 4],
        "fail_if_busy::a_held_lock_ends_even_an_endless_wait",
    ),
    (
        SparesSuccessor,
        [true; 4],
        "supervision::a_loss_ends_all_descendants_and_nothing_else",
    ),
    (
        KeepsReservedTime,
        [true, true, true, false],
        "supervision::the_job_ends_if_the_command_is_killed",
    ),
    (
        DelaysDrain,
        [true, true, true, false],
        "supervision::a_cancelled_job_keeps_the_lock_until_its_children_have_cleaned_up",
    ),
    (
        IsNotHalfDoneUnnoticed,
        [true, true, true, false],
        "supervision::a_cancelled_job_keeps_the_lock_until_its_children_have_cleaned_up",
    ),
];

/// A task that has the lock `a`, and does its work when it is told to.
struct Holder {
    go: oneshot::Sender<()>,
    /// Whether it was told that it had the lock to the end.
    task: JoinHandle<bool>,
}

impl Holder {
    async fn start<F: Future<Output = ()> + Send + 'static>(
        interface: Option<Kind>,
        (redlock, named): &(Redlock, NamedLocks),
        work: impl FnOnce(Option<LeaseHandle>) -> F + Send + 'static,
    ) -> Self {
        let ((go, may_go), (enter, entered)) = (oneshot::channel(), oneshot::channel());
        let work = move |lease| -> Boxed<()> {
            Box::pin(async move {
                enter.send(()).unwrap();
                may_go.await.unwrap();
                work(lease).await;
            })
        };
        let named = named.clone();
        let task = match interface {
            Some(kind) => tokio::spawn(kind.call(redlock, "a").work(|lease| work(Some(lease)))),
            None => tokio::spawn(async move {
                named.acquire("a", DAY).await.unwrap();
                work(None).await;
                named.release("a").await.unwrap()
            }),
        };
        entered.await.unwrap();
        Self { go, task }
    }

    /// `None` after a panic.
    async fn finish(self) -> Option<bool> {
        // A section that was stopped no longer listens.
        let _ = self.go.send(());
        self.task.await.ok()
    }
}

async fn holds(promise: Promise, interface: Option<Kind>, fleet: &Fleet) -> bool {
    let redlock = connect(fleet.builder().ttl(DAY)).await;
    let (client, rival) = (
        &(redlock.clone(), NamedLocks::new(&redlock)),
        fleet.client().await,
    );
    let is_busy = async || {
        rival
            .lock("a")
            .wait(Wait::No)
            .await
            .is_err_and(|error| error.is_busy())
    };
    let idle = async || Holder::start(interface, client, async |_| ()).await;
    match promise {
        Excludes => {
            let holder = idle().await;
            is_busy().await && holder.finish().await == Some(true) && !is_busy().await
        }
        SparesSuccessor => {
            let holder = idle().await;
            rival
                .unlock(&rival.find("a").await.unwrap()[0])
                .await
                .unwrap();
            // Only the clones of one `NamedLocks` could take one holder for another.
            let successor = match interface {
                Some(_) => {
                    Holder::start(interface, &(rival.clone(), client.1.clone()), async |_| ()).await
                }
                None => idle().await,
            };
            let is_told = holder.finish().await == Some(false);
            is_told && is_busy().await && successor.finish().await == Some(true)
        }
        KeepsReservedTime => {
            let work = async |lease: Option<LeaseHandle>| {
                if let Some(lease) = lease {
                    lease.reserve(DAY / 24).await.unwrap();
                }
                std::panic::resume_unwind(Box::new("the work has failed"));
            };
            assert_eq!(
                Holder::start(interface, client, work).await.finish().await,
                None
            );
            redlock.shutdown(LIMIT).await.unwrap();
            let life = Duration::from_millis(fleet[0].ask::<i64>("PTTL a").await.max(0) as u64);
            client.1.release("a").await.unwrap();
            (DAY / 25..DAY / 23).contains(&life)
        }
        DelaysDrain => {
            let holder = idle().await;
            let has_failed = redlock.drain(Duration::from_millis(100)).await.is_err();
            holder.finish().await;
            has_failed
        }
        IsNotHalfDoneUnnoticed => {
            let (tell, was_granted) = oneshot::channel();
            let inner = redlock.lock("inner");
            let work = async move |_| tell.send(inner.await.is_ok()).unwrap();
            let holder = Holder::start(interface, client, work).await;
            let (drained, _) = tokio::join!(biased; redlock.drain(LIMIT), holder.finish());
            was_granted.await.unwrap() || drained.is_err()
        }
    }
}

#[test]
fn each_interface_keeps_the_promises_of_the_table() {
    on_real_servers(1, RuntimeFlavor::MultiThread, async |fleet| {
        for (promise, expected, _) in TABLE {
            let mut found = Vec::new();
            for interface in INTERFACES {
                found.push(holds(promise, interface, fleet).await);
                let is_free = async || fleet[0].ask::<usize>("DEL a inner").await == 0;
                eventually("no lock is left", is_free).await;
            }
            assert_eq!(found, expected, "{promise:?}");
        }
    });
}

#[test]
fn the_tests_of_the_command_exist() {
    for (_, _, test) in TABLE {
        let (file, name) = test.split_once("::").unwrap();
        let path = format!(
            "{}/cli/tests/commands/{file}.rs",
            env!("CARGO_MANIFEST_DIR")
        );
        assert_contains!(fs::read_to_string(path).unwrap(), &format!("fn {name}()"));
    }
}
