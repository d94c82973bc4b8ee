//! Those who share a lock, and those who want it alone, in several processes.

use crate::support;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use redis::AsyncCommands;
use redquorum::Redlock;
use support::crowd::{connected, connected_to};
use support::fleet::Fleet;
use support::machine::Watch;
use support::proxy::Proxy;
use support::wait::eventually;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// For how long a reader reads.
const READ: Duration = Duration::from_millis(40);

/// Who is inside.
#[derive(Default)]
struct Inside {
    readers: AtomicUsize,
    writers: AtomicUsize,
    most_readers: AtomicUsize,
    reads: AtomicUsize,
    writes: AtomicUsize,
}

impl Inside {
    /// Returns how many writes began while it waited.
    async fn read(&self, redlock: &Redlock) -> usize {
        let before = self.writes.load(Ordering::SeqCst);
        let share = redlock.lock("a").shared().await.unwrap();
        let waited = self.writes.load(Ordering::SeqCst) - before;
        self.reads.fetch_add(1, Ordering::SeqCst);
        let readers = self.readers.fetch_add(1, Ordering::SeqCst) + 1;
        self.most_readers.fetch_max(readers, Ordering::SeqCst);
        assert_eq!(self.writers.load(Ordering::SeqCst), 0, "a writer is there");
        sleep(READ).await;
        self.readers.fetch_sub(1, Ordering::SeqCst);
        share.release().await.unwrap();
        waited
    }

    /// Returns how many reads began while it waited.
    async fn write(&self, redlock: &Redlock) -> usize {
        let before = self.reads.load(Ordering::SeqCst);
        let lock = redlock.lock("a").await.unwrap();
        let waited = self.reads.load(Ordering::SeqCst) - before;
        self.writes.fetch_add(1, Ordering::SeqCst);
        assert_eq!(
            self.writers.fetch_add(1, Ordering::SeqCst),
            0,
            "two writers"
        );
        assert_eq!(self.readers.load(Ordering::SeqCst), 0, "readers are there");
        sleep(Duration::from_millis(1)).await;
        assert_eq!(self.readers.load(Ordering::SeqCst), 0, "readers came");
        self.writers.fetch_sub(1, Ordering::SeqCst);
        lock.release().await.unwrap();
        waited
    }
}

/// Readers that come and go without a pause. Each says for how many writes it waited at the most.
fn readers(
    processes: &[Redlock],
    inside: &Arc<Inside>,
    over: &Arc<AtomicBool>,
) -> Vec<JoinHandle<usize>> {
    let read = |(number, redlock): (usize, Redlock)| {
        let (inside, over) = (inside.clone(), over.clone());
        tokio::spawn(async move {
            // They don't all come and go together.
            sleep(READ * number as u32 / 16).await;
            let mut longest = 0;
            while !over.load(Ordering::Relaxed) {
                longest = longest.max(inside.read(&redlock).await);
            }
            longest
        })
    };
    processes.iter().cloned().enumerate().map(read).collect()
}

async fn assert_turns(processes: &[Redlock], writer: &Redlock) {
    let (inside, over) = (Arc::<Inside>::default(), Arc::default());
    let readers = readers(processes, &inside, &over);
    sleep(SECOND / 2).await;
    let mut longest = 0;
    for _ in 0..20 {
        let waited = timeout(5 * SECOND, inside.write(writer)).await;
        longest = longest.max(waited.expect("the writer has its turn"));
        sleep(READ).await;
    }
    over.store(true, Ordering::Relaxed);
    let mut longest_read = 0;
    for reader in readers {
        longest_read = longest_read.max(reader.await.unwrap());
    }
    let most = inside.most_readers.load(Ordering::SeqCst);
    println!("a writer waited for {longest} reads, a reader for {longest_read} writes");
    assert!(most >= 8, "{most} read at a time");
    assert!(longest <= 4 * processes.len());
    assert!(longest_read <= 4);
}

#[tokio::test]
async fn a_writer_has_its_turn_while_readers_of_16_processes_come_and_go() {
    let _peace = support::machine::alone().await;
    let fleet = Fleet::start(5).await;
    let mut processes = Vec::new();
    for _ in 0..16 {
        processes.push(connected(&fleet).await);
    }
    assert_turns(&processes, &connected(&fleet).await).await;
}

#[tokio::test]
async fn a_writer_has_its_turn_while_readers_of_its_own_process_come_and_go() {
    let _peace = support::machine::alone().await;
    let fleet = Fleet::start(5).await;
    let redlock = connected(&fleet).await;
    assert_turns(&vec![redlock.clone(); 16], &redlock).await;
}

/// Its place in the queue stays.
#[tokio::test]
async fn a_writer_that_died_while_it_waited_keeps_no_reader_waiting() {
    for is_shared_still in [false, true] {
        assert_not_kept_waiting(is_shared_still).await;
    }
}

async fn assert_not_kept_waiting(is_shared_still: bool) {
    let fleet = Fleet::start(5).await;
    let (here, there) = (connected(&fleet).await, connected(&fleet).await);
    let share = here.lock("a").shared().await.unwrap();
    let proxies = fleet.proxies().await;
    let urls = proxies.iter().map(Proxy::url);
    let dead = connected_to(urls.collect(), 5).await;
    let _waiting = tokio::spawn(dead.lock("a").into_future());
    fleet.wait_until_queued("a", 1).await;
    for proxy in &proxies {
        proxy.refuse().await;
        proxy.reset();
    }
    let share = is_shared_still.then_some(share);
    let began = Instant::now();
    let mut shares = Vec::new();
    for _ in 0..5 {
        let share = timeout(5 * SECOND, there.lock("a").shared().into_future()).await;
        shares.push(share.expect("it has its turn").unwrap());
    }
    println!("readers waited {:?} for a dead writer", began.elapsed());
    assert!(began.elapsed() < 3 * SECOND, "{:?}", began.elapsed());
    drop(share);
}

/// The release hands the lock on within the process, and wakes no other process.
#[tokio::test]
async fn a_share_that_is_next_in_its_process_does_not_keep_another_process_waiting() {
    let _peace = support::machine::alone().await;
    let fleet = Fleet::start(5).await;
    let (here, there) = (connected(&fleet).await, connected(&fleet).await);
    let machine = Watch::begin();
    let mut longest = Duration::ZERO;
    for _ in 0..20 {
        let lock = here.lock("a").await.unwrap();
        let shared = here.lock("a").shared().into_future();
        let shared = tokio::spawn(async move { shared.await.unwrap().release().await });
        let alone = there.lock("a").into_future();
        let alone = tokio::spawn(async move { alone.await.unwrap().release().await });
        fleet.wait_until_queued("a", 1).await;
        lock.release().await.unwrap();
        let released = Instant::now();
        alone.await.unwrap().unwrap();
        shared.await.unwrap().unwrap();
        longest = longest.max(released.elapsed());
    }
    machine.assert_within(SECOND / 4, longest);
}

/// Otherwise those who wait on two masters would give way to one another.
#[tokio::test]
async fn a_share_gives_way_to_those_who_wait_on_one_of_the_masters_alone() {
    let fleet = Fleet::start(5).await;
    let redlock = connected(&fleet).await;
    let mut refused = 0;
    for server in fleet.iter() {
        let mut master = server.connection().await;
        let _: () = master
            .zadd("{a}:queue", "redquorum:00000000000a", 1)
            .await
            .unwrap();
        match redlock.lock("a").shared().try_once().await {
            Ok(share) => drop(share.release().await.unwrap()),
            Err(_) => refused += 1,
        }
        let _: () = master.del("{a}:queue").await.unwrap();
        fleet.assert_free("a", SECOND).await;
    }
    assert_eq!(refused, 1);
}

/// Otherwise readers, who ask the first master whether others wait, would never let it have its turn.
#[tokio::test]
async fn a_writer_that_came_while_the_first_master_was_away_has_its_turn_too() {
    let fleet = Fleet::start(5).await;
    let (here, there) = (connected(&fleet).await, connected(&fleet).await);
    let proxies = fleet.proxies().await;
    let writer = connected_to(proxies.iter().map(Proxy::url).collect(), 5).await;
    let share = here.lock("a").shared().await.unwrap();
    let is_refused = async || there.lock("a").shared().try_once().await.is_err();
    let queued_at = async || {
        for (index, server) in fleet.iter().enumerate() {
            if server.connection().await.exists("{a}:queue").await.unwrap() {
                return index;
            }
        }
        panic!("nobody waits");
    };

    let waiting = tokio::spawn(writer.lock("a").into_future());
    fleet.wait_until_queued("a", 1).await;
    let first = queued_at().await;
    waiting.abort();
    fleet.wait_until_queued("a", 0).await;

    proxies[first].refuse().await;
    proxies[first].reset();
    let waiting = tokio::spawn(writer.lock("a").into_future());
    fleet.wait_until_queued("a", 1).await;
    assert_ne!(queued_at().await, first);
    proxies[first].accept().await;
    eventually("readers give way to it", 5 * SECOND, is_refused).await;

    share.release().await.unwrap();
    let lock = timeout(5 * SECOND, waiting).await.expect("it has its turn");
    drop(lock.unwrap().unwrap());
}
