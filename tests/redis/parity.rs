//! What the test of a service can see, on real servers and on in-memory masters, with the clock
//! running and paused.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::future::join_all;
use redquorum::{
    Guard, HoldError, Inspection, LockError, LossReason, MemoryMaster, Outcome, Redlock, Request,
    Retry, blocking,
};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::runtimes::blocked::block_until_extended;
use crate::support::fleet::Fleet;
use crate::support::time::HOUR;
use crate::support::wait::{LIMIT, finished};
use crate::support::{self, client};
use crate::waiting::helpers;

const DEFAULT_TTL: Duration = Duration::from_secs(10);
const KEY: &str = "stock";

enum Masters {
    Real(Fleet),
    Memory([MemoryMaster; 3]),
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Delete,
    Overwrite,
    Flush,
    StoreData,
    Kill,
    Restart,
    Stop,
    Continue,
}

impl Masters {
    fn memory() -> Self {
        Self::Memory(["a", "b", "c"].map(MemoryMaster::new))
    }

    /// Another instance of the service. It is connected to all masters, so that it queues on the
    /// same one as the others.
    async fn redlock(&self) -> Redlock {
        let builder = match self {
            Self::Real(fleet) => fleet.builder(),
            Self::Memory(masters) => support::builder().memory_masters(masters),
        };
        // No extension, expiry or retry comes in time to pass a test that needs a notification.
        let retry = Retry::default().base(HOUR).cap(HOUR);
        let builder = support::pin_timeout(builder).ttl(HOUR).wait(HOUR);
        client::connect(builder.retry(retry)).await
    }

    /// An instance whose place in a queue does not depend on how late its join arrives.
    async fn redlock_at(&self, position: usize) -> Redlock {
        match self {
            Self::Real(fleet) => helpers::at_position(fleet, position).await,
            Self::Memory(_) => self.redlock().await,
        }
    }

    /// Takes the lock on all masters.
    async fn hold(&self, request: Request) -> Guard {
        match self {
            Self::Real(fleet) => {
                fleet.assert_free(KEY).await;
                fleet.hold(request).await
            }
            Self::Memory(_) => request.await.unwrap(),
        }
    }

    async fn redlocks<const N: usize>(&self) -> [Redlock; N] {
        let redlocks = join_all([(); N].map(|()| self.redlock())).await;
        redlocks.try_into().unwrap()
    }

    async fn apply(&mut self, event: Event, indices: impl IntoIterator<Item = usize>) {
        for index in indices {
            match self {
                Self::Real(fleet) => {
                    let server = &mut fleet[index];
                    match event {
                        Event::Delete => server.run(&format!("DEL {KEY}")).await,
                        Event::Overwrite => server.run(&format!("SET {KEY} other EX 3600")).await,
                        Event::Flush => server.wipe().await,
                        Event::StoreData => server.run(&format!("SET {KEY} 7")).await,
                        Event::Kill => server.kill(),
                        Event::Restart => server.restart().await,
                        Event::Stop => server.stop(),
                        Event::Continue => server.cont(),
                    }
                }
                Self::Memory(masters) => {
                    let master = &masters[index];
                    match event {
                        Event::Delete => master.delete(KEY),
                        Event::Overwrite => master.set(KEY, "other", Some(HOUR)),
                        Event::Flush => master.wipe(),
                        Event::StoreData => master.set(KEY, "7", None),
                        Event::Kill => master.kill(),
                        Event::Restart => master.restart(),
                        Event::Stop => master.stall(),
                        Event::Continue => master.resume(),
                    }
                }
            }
        }
    }

    /// Starts a request, and returns when `count` instances wait for the lock or semaphore.
    async fn start_waiter<T: Send + 'static>(
        &self,
        count: usize,
        request: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let waiter = tokio::spawn(request);
        match self {
            Self::Real(fleet) => fleet.wait_until_queued(KEY, count).await,
            // The request runs on this thread, until it is refused.
            Self::Memory(_) => sleep(Duration::from_millis(1)).await,
        }
        assert!(!waiter.is_finished());
        waiter
    }
}

async fn a_holder_notices_that_its_key_is_gone(mut masters: Masters) {
    let redlock = masters.redlock().await;
    for event in [Event::Delete, Event::Flush, Event::Overwrite] {
        let guard = masters.hold(redlock.lock(KEY).auto_extend()).await;
        // Let the watch begin, so that its first check is not what finds the change.
        sleep(Duration::from_millis(100)).await;
        masters.apply(event, 0..3).await;
        let loss = finished(guard.lost()).await;
        assert!(matches!(loss, LossReason::Gone { .. }), "{event:?}: {loss}");
    }
}

async fn waiters_are_woken_in_order(masters: Masters) {
    let [holder, shared] = masters.redlocks().await;
    for is_one_instance in [false, true] {
        let guard = masters.hold(holder.lock(KEY)).await;
        let order = Arc::new(Mutex::new(Vec::new()));
        let mut waiters = Vec::new();
        for number in 0..4 {
            let (redlock, queued) = if is_one_instance {
                (shared.clone(), 1)
            } else {
                (masters.redlock_at(number).await, number + 1)
            };
            let order = order.clone();
            let section = redlock.lock(KEY).hold(move |_| async move {
                order.lock().unwrap().push(number);
            });
            waiters.push(masters.start_waiter(queued, section).await);
        }
        guard.release().await.unwrap();
        for waiter in waiters {
            finished(waiter).await.unwrap().unwrap();
        }
        assert_eq!(*order.lock().unwrap(), [0, 1, 2, 3]);
    }
}

async fn a_waiter_that_gave_up_is_skipped(masters: Masters) {
    let [holder, quitter, patient] = masters.redlocks().await;
    let guard = masters.hold(holder.lock(KEY)).await;
    let first = masters
        .start_waiter(1, quitter.lock(KEY).into_future())
        .await;
    let second = masters
        .start_waiter(2, patient.lock(KEY).into_future())
        .await;
    first.abort();
    assert!(first.await.unwrap_err().is_cancelled());
    drop(guard);
    assert!(finished(second).await.unwrap().unwrap().is_valid());
}

async fn a_waiting_writer_goes_before_later_readers(masters: Masters) {
    let reader = masters.redlock().await;
    let writer = masters.redlock_at(0).await;
    let read = reader.lock(KEY).shared().await.unwrap();
    if let Masters::Real(fleet) = &masters {
        fleet.until_held(&read.lease()).await;
    }
    let write = masters
        .start_waiter(1, writer.lock(KEY).into_future())
        .await;
    let mut reads = Vec::new();
    for position in [1, 2] {
        let redlock = masters.redlock_at(position).await;
        let request = redlock.lock(KEY).shared().into_future();
        reads.push(masters.start_waiter(2 + reads.len(), request).await);
    }
    read.release().await.unwrap();
    let written = finished(write).await.unwrap().unwrap();
    assert!(reads.iter().all(|read| !read.is_finished()));
    written.release().await.unwrap();
    for read in finished(join_all(reads)).await {
        assert!(read.unwrap().unwrap().is_valid());
    }
}

async fn a_released_permit_goes_to_a_waiter(masters: Masters) {
    let [holder, other] = masters.redlocks().await;
    let first = holder.lock(KEY).one_of(2).await.unwrap();
    let _second = holder.lock(KEY).one_of(2).await.unwrap();
    let request = other.lock(KEY).one_of(2);
    assert!(request.clone().try_once().await.unwrap_err().is_busy());
    let mut waiter = tokio::spawn(request.into_future());
    timeout(Duration::from_millis(100), &mut waiter)
        .await
        .unwrap_err();
    let number = first.lease().permit();
    first.release().await.unwrap();
    let permit = finished(waiter).await.unwrap().unwrap();
    assert_eq!(permit.lease().permit(), number);
}

async fn a_minority_may_fail_and_a_majority_may_not(mut masters: Masters) {
    let redlock = masters.redlock().await;
    for (fault, repair) in [
        (Event::Kill, Event::Restart),
        (Event::Stop, Event::Continue),
    ] {
        masters.apply(fault, [0]).await;
        finished(redlock.lock(KEY).hold(|_| async {}))
            .await
            .unwrap();
        masters.apply(fault, [1]).await;
        let refused = redlock.lock(KEY).try_once().await.unwrap_err();
        assert_matches!(refused, LockError::NoQuorum { .. });
        let waiter = tokio::spawn(redlock.lock(KEY).hold(|_| async {}));
        sleep(Duration::from_millis(10)).await;
        masters.apply(repair, 0..2).await;
        finished(waiter).await.unwrap().unwrap();
    }
}

async fn an_operator_finds_and_unlocks_a_lock(masters: Masters) {
    let [service, operator] = masters.redlocks().await;
    assert_eq!(operator.inspect(KEY).await, Inspection::Free);
    let guard = masters.hold(service.lock(KEY).auto_extend()).await;
    sleep(Duration::from_millis(100)).await;
    let inspection = operator.inspect(KEY).await;
    assert_matches!(inspection, Inspection::Held(holders) if holders[0].token == guard.token());
    let listed = operator.list("").await.unwrap();
    assert_eq!(listed.len(), 1);
    assert_eq!(listed[0].resource, KEY.as_bytes());
    operator.unlock(&listed[0]).await.unwrap();
    assert_matches!(finished(guard.lost()).await, LossReason::Gone { .. });
}

async fn a_job_runs_once_and_a_ticket_is_resumed_once(masters: Masters) {
    let [web, worker] = masters.redlocks().await;
    let job = |redlock: &Redlock| {
        let once = redlock.lock("mail").once("order-1", HOUR);
        once.run(|_| async { Ok::<_, HoldError>(()) })
    };
    assert_matches!(job(&web).await, Ok(Outcome::Ran(())));
    assert_matches!(job(&worker).await, Ok(Outcome::AlreadyRan));

    let guard = web.lock(KEY).fenced().await.unwrap();
    let fence = guard.fencing_token();
    let ticket = guard.detach(HOUR).await.unwrap();
    assert!(web.lock(KEY).try_once().await.unwrap_err().is_busy());
    let resumed = worker.resume(&ticket).await.unwrap();
    assert_eq!(resumed.lease().fencing_token(), Some(fence));
    let again = web.resume(&ticket).await.unwrap_err();
    assert_matches!(again, LockError::TicketGone { .. });
}

async fn an_applications_key_is_no_lock(mut masters: Masters) {
    masters.apply(Event::StoreData, 0..3).await;
    let redlock = masters.redlock().await;
    let refused = finished(redlock.lock(KEY).retry(Retry::default()))
        .await
        .unwrap_err();
    assert_matches!(refused, LockError::NotALock { .. });
    assert_eq!(redlock.inspect(KEY).await, Inspection::NotALock);
}

async fn a_section_that_blocks_its_thread_keeps_its_lock(masters: Masters) {
    let redlock = masters.redlock().await;
    let request = redlock.lock("plain").ttl(DEFAULT_TTL);
    let plain = spawn_blocking(move || blocking::hold(request, block_until_extended));
    let request = redlock.lock(KEY).ttl(DEFAULT_TTL);
    let section = request.hold(async |lease| block_until_extended(lease));
    section.await.unwrap();
    plain.await.unwrap().unwrap();
}

async fn a_section_that_blocks_its_thread_notices_a_loss(masters: Masters) {
    let [service, operator] = masters.redlocks().await;
    let section = service.lock(KEY).hold(|lease| async move {
        let unlocking = std::thread::spawn(move || {
            blocking::block_on(async { operator.unlock(&operator.list("").await?[0]).await })
        });
        unlocking.join().unwrap().unwrap();
        let began = Instant::now();
        while lease.is_valid() {
            assert!(began.elapsed() < LIMIT, "the loss goes unnoticed");
            std::thread::sleep(Duration::from_millis(1));
        }
    });
    assert_matches!(section.await, Err(HoldError::Lost { .. }));
}

#[tokio::test]
async fn a_held_lock_is_still_extended_after_the_clock_is_paused() {
    let redlock = Masters::memory().redlock().await;
    let request = redlock.lock(KEY).ttl(DEFAULT_TTL);
    let guard = request.auto_extend().await.unwrap();
    sleep(Duration::from_millis(50)).await;
    // A paused clock does not wait for the library's thread, which may still have the monitor's
    // first run in its queue. It has done that run once it has noticed a later loss.
    let later = redlock.lock("later").ttl(DEFAULT_TTL).await.unwrap();
    let found = redlock.find("later").await.unwrap();
    redlock.unlock(&found[0]).await.unwrap();
    finished(later.lost()).await;
    tokio::time::pause();
    sleep(Duration::from_secs(60)).await;
    assert!(guard.is_valid());
    guard.release().await.unwrap();
}

/// On real servers, who is first depends on which master confirms the release last.
#[tokio::test(start_paused = true)]
async fn an_instance_that_locks_in_a_loop_lets_another_go_first() {
    let masters = Masters::memory();
    let [busy, other] = masters.redlocks().await;
    let guard = masters.hold(busy.lock(KEY)).await;
    let waiter = masters
        .start_waiter(1, other.lock(KEY).hold(|_| async {}))
        .await;
    guard.release().await.unwrap();
    let _again = finished(busy.lock(KEY)).await.unwrap();
    finished(waiter).await.unwrap().unwrap();
}

macro_rules! suite {
    ($module:ident, $paused:literal, $masters:expr, [$($scenario:ident),* $(,)?]) => {
        mod $module {
            use super::*;
            $(
                #[tokio::test(start_paused = $paused)]
                async fn $scenario() {
                    super::$scenario($masters).await;
                }
            )*
        }
    };
    (any_clock: $($any:ident),*; order: $($order:ident),*; running_clock: $($running:ident),*;) => {
        suite!(real, false, Masters::Real(Fleet::start(3).await), [$($any,)* $($running),*]);
        // A waiter moves to another master's queue if its join is 10 ms late. So on a real clock,
        // the order is exact only with one server.
        suite!(one_server, false, Masters::Real(Fleet::start(1).await), [$($order),*]);
        suite!(memory, false, Masters::memory(), [$($any,)* $($order,)* $($running),*]);
        suite!(paused, true, Masters::memory(), [$($any,)* $($order),*]);
    };
}

suite! {
    any_clock:
        a_holder_notices_that_its_key_is_gone,
        a_waiter_that_gave_up_is_skipped,
        a_released_permit_goes_to_a_waiter,
        a_minority_may_fail_and_a_majority_may_not,
        an_operator_finds_and_unlocks_a_lock,
        a_job_runs_once_and_a_ticket_is_resumed_once,
        an_applications_key_is_no_lock;
    order:
        waiters_are_woken_in_order,
        a_waiting_writer_goes_before_later_readers;
    running_clock:
        a_section_that_blocks_its_thread_keeps_its_lock,
        a_section_that_blocks_its_thread_notices_a_loss;
}
