//! The scripts for the async and the blocking API.
//!
//! The number in each step is the round trips that it needs. A refusal needs one more than its
//! attempt, to read whether the key is a lock or an application's data. A fenced lock needs
//! one more if the masters' counters differ, as new ones do.

use std::fmt::Debug;
use std::time::Duration;

use futures::future::join_all;
use redquorum::{Guard, HoldError, Inspection, LockError, NamedLocks, Outcome, Permit, Redlock};
use tokio::task::yield_now;

use crate::Row;
use crate::scene::{Scene, TTL};

/// One request sends this many of its locks at a time, so that it does not delay other requests.
const BATCH: usize = 256;

/// One read has at most this many keys, so that it does not block the server.
const READ_BATCH: usize = 1024;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

pub const ROWS: &[Row] = &[
    Row {
        name: "locks",
        about: "2, 100 and 1 000 plain, fenced and named locks at once",
        script: |scene| Box::pin(locks(scene)),
    },
    Row {
        name: "readers",
        about: "2, 100 and 1 000 readers of one lock",
        script: |scene| Box::pin(readers(scene)),
    },
    Row {
        name: "one-of",
        about: "a semaphore of 2, 100 and 1 000 permits, taken one by one",
        script: |scene| Box::pin(one_of(scene)),
    },
    Row {
        name: "some-of",
        about: "a semaphore of 2, 100 and 1 000 permits, taken in one request",
        script: |scene| Box::pin(some_of(scene)),
    },
    Row {
        name: "lock-all",
        about: "2, 100 and 1 000 locks in one request",
        script: |scene| Box::pin(lock_all(scene)),
    },
    Row {
        name: "once",
        about: "2, 100 and 1 000 jobs at once",
        script: |scene| Box::pin(once(scene)),
    },
    Row {
        name: "elections",
        about: "2, 100 and 1 000 elections at once",
        script: |scene| Box::pin(elections(scene)),
    },
    Row {
        name: "tickets",
        about: "2, 100 and 1 000 tickets at once",
        script: |scene| Box::pin(tickets(scene)),
    },
    Row {
        name: "admin",
        about: "2, 100 and 1 000 locks, and as many readers of one more",
        script: |scene| Box::pin(admin(scene)),
    },
];

async fn locks(scene: &mut Scene) {
    let client = scene.client().await;
    let names = scene.names();
    let plain = all(&names, |name| client.lock(name));
    let guards = scene.step("acquire", 1, plain).await.unwrap_or_default();
    let extend = all(&guards, |guard| guard.extend(TTL));
    scene.step("extend", 1, extend).await;
    scene.step("release", 1, all(guards, Guard::release)).await;

    let fenced = all(&names, |name| client.lock(name).fenced().hold(async |_| ()));
    scene.step("fenced section", 3, fenced).await;

    let named = NamedLocks::new(&client);
    let by_name = all(&names, |name| named.acquire(name, TTL));
    scene.step("acquire by name", 1, by_name).await;
    let by_name = all(&names, |name| named.release(name));
    scene.step("release by name", 1, by_name).await;

    let _held = scene.rival.lock_all(&names).await.expect("free locks");
    let refusals = all(&names, |name| refused(client.lock(name).try_once()));
    scene.step("refusal", 2, refusals).await;
}

async fn readers(scene: &mut Scene) {
    let client = scene.client().await;
    let read = all(0..scene.size, |_| client.lock("stock").shared());
    let guards = scene.step("acquire", 1, read).await.unwrap_or_default();
    let extend = all(&guards, |guard| guard.extend(TTL));
    scene.step("extend", 1, extend).await;
    scene.step("release", 1, all(guards, Guard::release)).await;

    let readers = hold_shared(&scene.rival, scene.size).await;
    let write = refused(client.lock("stock").try_once());
    scene.step("refusal of a writer", 2, write).await;
    all(readers, Guard::release).await.expect("held locks");

    let _writer = scene.rival.lock("stock").await.expect("a free lock");
    let read = |_| refused(client.lock("stock").shared().try_once());
    scene.step("refusal", 2, all(0..scene.size, read)).await;
}

/// A request that has guessed another process's permit needs two more round trips: one to find a
/// free permit, and one to take it.
async fn one_of(scene: &mut Scene) {
    let client = scene.client().await;
    let size = scene.size;
    let request = || client.lock("gpu").one_of(size);
    let fill = all(0..size, |_| request().try_once());
    let permits = scene.step("fill without waiting", 1, fill).await;
    let release = all(permits.unwrap_or_default(), Permit::release);
    scene.step("release", 1, release).await;
    drop(scene.step("fill", 1, all(0..size, |_| request())).await);
    client.settled().await;

    let half = scene.rival.lock("gpu").some_of(size / 2, size).await;
    let half = half.expect("free permits");
    let fill = all(0..size / 2, |_| request());
    drop(scene.step("fill a rival's other half", 3, fill).await);
    half.release().await.expect("held permits");
    client.settled().await;

    let others = scene.rival.lock("gpu").some_of(size - 1, size).await;
    let _others = others.expect("free permits");
    let _last = scene.step("the last permit", 3, request().try_once()).await;
    let refusal = refused(request().try_once());
    scene.step("refusal", 3, refusal).await;
}

/// A request takes the turnstile, reads the permits, takes them, and releases the turnstile.
async fn some_of(scene: &mut Scene) {
    let client = scene.client().await;
    let size = scene.size;
    let batches = size.div_ceil(BATCH);
    let request = || client.lock("gpu").some_of(size, size);
    let section = request().hold(async |_| ());
    scene.step("section", 3 + 2 * batches, section).await;

    let _one = scene.rival.lock("gpu").one_of(size).await;
    let refusal = refused(request().try_once());
    scene.step("refusal", 3, refusal).await;
}

async fn lock_all(scene: &mut Scene) {
    let client = scene.client().await;
    let names = scene.names();
    let batches = scene.size.div_ceil(BATCH);
    let request = || client.lock_all(&names);
    let guards = scene
        .step("acquire fenced", 2 * batches, request().fenced())
        .await;
    let guards = guards.expect("free locks");
    scene.step("extend", batches, guards.extend(TTL)).await;
    let tokens = all(&names, async |name| guards.fencing_token(name).ok_or(name));
    scene.step("each fencing token", 0, tokens).await;
    scene.step("release", batches, guards.release()).await;

    let section = request().hold(async |_| {
        for _ in &names {
            yield_now().await;
        }
    });
    let name = "section with an await for each lock";
    scene.step(name, 2 * batches, section).await;

    for (step, needs, name) in [
        ("refusal of the first", 2, &names[0]),
        ("refusal of the last", batches + 1, &names[names.len() - 1]),
    ] {
        let held = scene.rival.lock(name).await.expect("a free lock");
        let refusal = refused(request().try_once());
        scene.step(step, needs, refusal).await;
        held.release().await.expect("a held lock");
    }
}

/// A run takes the lock, reads the marker, writes it, and releases the lock. Without
/// `until_success`, it also commits the marker. A skip does not wait for its release.
async fn once(scene: &mut Scene) {
    let client = scene.client().await;
    let names = scene.names();
    let run = async |name, run, until_success, expected| {
        let mut once = client.lock(name).once(run, DAY);
        if until_success {
            once = once.until_success();
        }
        let outcome = once.run(async |_| Ok::<_, HoldError>(())).await;
        expect(outcome, |outcome| outcome.as_ref().ok() == Some(&expected))
    };
    for (step, needs, until_success, expected) in [
        ("run", 5, false, Outcome::Ran(())),
        ("skip", 2, false, Outcome::AlreadyRan),
        ("run until success", 4, true, Outcome::Ran(())),
        ("skip after success", 2, true, Outcome::AlreadyRan),
    ] {
        let job = if until_success { "mail" } else { "charge" };
        let runs = all(&names, |name| run(name, job, until_success, expected));
        scene.step(step, needs, runs).await;
    }

    let _held = scene.rival.lock_all(&names).await.expect("free locks");
    let refusals = all(&names, async |name| {
        let once = client.lock(name).fail_if_busy().once("refund", DAY);
        let outcome = once.run(async |_| Ok::<_, HoldError>(())).await;
        expect(outcome, |run| run.as_ref().is_err_and(HoldError::is_busy))
    });
    scene.step("refusal", 3, refusals).await;
}

async fn elections(scene: &mut Scene) {
    let client = scene.client().await;
    let elections = Vec::from_iter(scene.names().iter().map(|name| client.election(name)));
    let campaigns = all(&elections, |election| election.campaign());
    let terms = scene.step("campaign", 2, campaigns).await;
    let leaders = all(&elections, async |election| {
        election.leader().await.ok_or("no leader")
    });
    scene.step("leader", 1, leaders).await;
    let resign = all(terms.unwrap_or_default(), |term| term.resign());
    scene.step("resign", 1, resign).await;
}

/// Detaching confirms the lock and swaps twice. Resuming takes a lock for the ticket, checks the
/// ticket, and swaps it.
async fn tickets(scene: &mut Scene) {
    let client = scene.client().await;
    let names = scene.names();
    let guards = all(&names, |name| client.lock(name)).await;
    let detach = all(guards.expect("free locks"), |guard| guard.detach(TTL));
    let tickets = scene.step("detach", 3, detach).await.unwrap_or_default();
    let resume = all(&tickets, |ticket| client.resume(ticket));
    let _guards = scene.step("resume", 3, resume).await;
    let again = all(&tickets, async |ticket| {
        let resumed = client.resume(ticket).await;
        expect(resumed, |resumed| {
            matches!(resumed, Err(LockError::TicketGone { .. }))
        })
    });
    scene.step("refusal of a used ticket", 2, again).await;
}

/// A search needs a scan and a read.
async fn admin(scene: &mut Scene) {
    let client = scene.client().await;
    let names = scene.names();
    let size = scene.size;
    let _locks = scene.rival.lock_all(&names).await.expect("free locks");
    let _readers = hold_shared(&scene.rival, size).await;

    let is_held = |lock: &Inspection| matches!(lock, Inspection::Held(_));
    let inspect = async {
        let locks = client.inspect_all(&names).await;
        expect(locks, |locks| locks.iter().all(is_held))
    };
    let reads = size.div_ceil(READ_BATCH);
    scene.step("inspect_all", reads, inspect).await;
    let inspect = async { expect(client.inspect("stock").await, is_held) };
    scene.step("inspect readers", 1, inspect).await;
    let health = async { expect(client.masters().await, |masters| masters.has_quorum()) };
    scene.step("masters", 1, health).await;

    let locks = scene.step("list", 2, client.list("order:")).await;
    let readers = scene.step("find readers", 2, client.find("stock")).await;
    for (name, locks, holders) in [("unlock", locks, 1), ("unlock readers", readers, size)] {
        let unlock = all(locks.unwrap_or_default(), async |lock| {
            let removed = client.unlock(&lock).await;
            expect(removed, |removed| removed.as_ref().ok() == Some(&holders))
        });
        scene.step(name, 1, unlock).await;
    }
}

pub async fn hold_shared(redlock: &Redlock, readers: usize) -> Vec<Guard> {
    let guards = all(0..readers, |_| redlock.lock("stock").shared());
    guards.await.expect("no writer")
}

/// Makes the call for all items at once, when it is awaited. Fails if one of the calls has failed.
pub async fn all<I, F, T, E>(
    items: impl IntoIterator<Item = I>,
    call: impl Fn(I) -> F,
) -> Result<Vec<T>, E>
where
    F: IntoFuture<Output = Result<T, E>>,
{
    let calls = items.into_iter().map(|item| call(item).into_future());
    join_all(calls).await.into_iter().collect()
}

async fn refused<T: Debug>(
    request: impl Future<Output = Result<T, LockError>>,
) -> Result<(), String> {
    let result = request.await;
    expect(result, |result| {
        result.as_ref().is_err_and(LockError::is_busy)
    })
}

fn expect<T: Debug>(value: T, is_expected: impl FnOnce(&T) -> bool) -> Result<(), String> {
    if is_expected(&value) {
        Ok(())
    } else {
        Err(format!("unexpected: {value:?}"))
    }
}
