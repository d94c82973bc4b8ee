//! Each situation runs one lock on a new server, and returns its cells of the manual's table.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use futures::future::{OptionFuture, join_all};
use tokio::sync::{Mutex, oneshot};
use tokio::time::{Instant, sleep};

use super::client::{Client, Lock, TTLS};
use crate::support::inspect;
use crate::support::proxy::Proxy;
use crate::support::rng::random_share;
use crate::support::server::Server;
use crate::support::wait::{eventually, finished};

pub const TWO_HOLDERS: &str = "two holders";

/// The pause between a rival's attempts.
const PAUSE: Duration = Duration::from_millis(200);

const CALLERS_WAIT: Duration = Duration::from_secs(5);

/// Starts one server at a time, which also spreads the situations' clients and restarts. The test has
/// over a hundred servers. If all began at once, they would delay each other's replies, and rslock
/// takes a reply that is 500 ms late for a busy lock.
async fn start_server() -> Server {
    static STARTING: Mutex<()> = Mutex::const_new(());
    let _turn = STARTING.lock().await;
    Server::start().await
}

/// Each TTL has a lock of its own.
fn key(name: &str, ttl: Duration) -> String {
    format!("{name}:{}", ttl.as_secs())
}

/// Work that never ends, unless its lock stops it.
struct Holder {
    ttl: Duration,
    asked: Instant,
    is_working: oneshot::Sender<()>,
}

impl Holder {
    /// `None` if the lock is busy.
    async fn start(client: Client, ttl: Duration) -> Option<Self> {
        let asked = Instant::now();
        let (began, has_begun) = oneshot::channel();
        let work = Box::pin(async {
            let (is_working, _working) = oneshot::channel();
            assert!(began.send(is_working).is_ok());
            pending().await
        });
        let task =
            tokio::spawn(async move { client.run_or_skip(&key("job", ttl), ttl, work).await });
        if let Ok(is_working) = has_begun.await {
            return Some(Self {
                ttl,
                asked,
                is_working,
            });
        }
        let has_run = task.await.unwrap();
        assert!(!has_run.expect("the lock is busy, which is no error"));
        None
    }

    /// What became of the lock, as a rival finds once the server grants locks again. `None` if its
    /// TTL is over by then, so that anybody may have it.
    async fn fate(&self, rival: &Client) -> Option<&'static str> {
        let ttl = self.ttl;
        let until_granted = async {
            while !matches!(rival.attempt(&key("free", ttl), ttl).await, Ok(true)) {
                sleep(PAUSE).await;
            }
        };
        finished(until_granted).await;
        let is_granted = rival.attempt(&key("job", ttl), ttl).await.unwrap();
        match (is_granted, self.is_working.is_closed()) {
            _ if self.asked.elapsed() >= ttl => None,
            (_, true) => Some("work stopped"),
            (true, false) => Some(TWO_HOLDERS),
            (false, false) => Some("lock kept"),
        }
    }
}

/// One process that holds a lock with each TTL, and its rival.
struct Scene {
    lock: Lock,
    holders: Vec<Holder>,
    rival: Client,
}

impl Scene {
    async fn start(lock: Lock, holders_url: &str, rivals_url: &str) -> Self {
        let clients = [holders_url, rivals_url].map(|url| Client::start(lock, url));
        let mut clients = join_all(clients).await.into_iter().map(Result::unwrap);
        let (holder, rival) = (clients.next().unwrap(), clients.next().unwrap());
        let holders = join_all(TTLS.map(|ttl| Holder::start(holder.clone(), ttl))).await;
        let holders = holders
            .into_iter()
            .map(|holder| holder.expect("it is free"));
        Self {
            lock,
            holders: holders.collect(),
            rival,
        }
    }

    /// The fates of the locks whose TTL is not over.
    async fn fates(&self) -> Vec<&'static str> {
        let fates = self.holders.iter().map(|holder| holder.fate(&self.rival));
        join_all(fates).await.into_iter().flatten().collect()
    }

    async fn fate(&self) -> String {
        self.same(self.fates().await)
    }

    /// What becomes of the rival's requests for free locks, one with each TTL.
    async fn request(
        &self,
        wait: Option<Duration>,
        granted: impl AsyncFn() -> &'static str,
    ) -> String {
        let request = async |ttl| {
            let result = match wait {
                Some(wait) => {
                    self.rival
                        .attempt_within(&key("awaited", ttl), ttl, wait)
                        .await
                }
                None => self.rival.attempt(&key("other", ttl), ttl).await,
            };
            match result {
                Ok(true) => granted().await,
                Ok(false) => "reported as busy",
                Err(_) => "error",
            }
        };
        // rslock's requests take turns on its connection, so each would meet another part of the fault.
        if self.lock == Lock::Rslock {
            return request(TTLS[0]).await.into();
        }
        self.same(join_all(TTLS.map(request)).await)
    }

    /// The table has one cell for all TTLs, so they must agree.
    fn same(&self, cells: Vec<&str>) -> String {
        let do_agree = cells.iter().all(|cell| *cell == cells[0]);
        assert!(do_agree, "{:?}: {cells:?}", self.lock);
        cells[0].into()
    }
}

/// How long a server that has just started has kept this lock's client waiting. A busy machine adds
/// to that, so redquorum's times are only lower bounds here. The requests with a caller's wait limit
/// the port's time from above, and the tests on virtual time check it exactly.
async fn delay(url: &str, lock: Lock) -> &'static str {
    let uptime = inspect::info(url, "server", "uptime_in_seconds").await;
    match (lock, uptime.unwrap().parse::<u64>().unwrap()) {
        (Lock::ByHand | Lock::Rslock, ..10) => "granted at once",
        (Lock::Section, 10..) => "granted within 11 s",
        (Lock::Guard | Lock::BehindTrait | Lock::ByName | Lock::Lease, 3..) => "granted after 3 s",
        _ => "granted at an unexpected time",
    }
}

async fn replica_of(primary: &Server) -> Server {
    primary.run("CONFIG SET repl-diskless-sync-delay 0").await;
    let replica = start_server().await;
    replica.follow(primary).await;
    // The primary refuses `SAVE` until it has noticed the end of the process that sent the snapshot.
    let is_idle = async || {
        let in_progress = primary.info("persistence", "rdb_bgsave_in_progress").await;
        in_progress.as_deref() == Some("0")
    };
    eventually("the primary has ended its snapshot", is_idle).await;
    replica
}

pub async fn three_start_with_their_server(lock: Lock) -> String {
    let server = start_server().await;
    let url = server.url();
    let start = async |()| Holder::start(Client::start(lock, &url).await.unwrap(), TTLS[0]).await;
    let holders = join_all([(); 3].map(start)).await;
    assert_eq!(holders.iter().flatten().count(), 1, "{lock:?}");
    delay(&url, lock).await.into()
}

/// The fate of a held lock, and of a request for a free one that is made in the stall.
pub async fn stall(lock: Lock, seconds: u64, has_replica: bool) -> [String; 2] {
    let mut server = start_server().await;
    let _replica = OptionFuture::from(has_replica.then(|| replica_of(&server))).await;
    let scene = Scene::start(lock, &server.url(), &server.url()).await;
    server.stop();
    let stalling = async {
        sleep(Duration::from_secs(seconds)).await;
        server.cont();
    };
    let (request, ()) = tokio::join!(scene.request(None, async || "granted afterwards"), stalling);
    [scene.fate().await, request]
}

/// The fate of a held lock, and of two requests for free ones that are made just after the restart.
/// The second has a caller's wait.
pub async fn restart(lock: Lock, keeps_data: bool, has_replica: bool) -> [String; 3] {
    let mut server = start_server().await;
    let url = server.url();
    let _replica = OptionFuture::from(has_replica.then(|| replica_of(&server))).await;
    let scene = Scene::start(lock, &url, &url).await;
    if keeps_data {
        server.run("SAVE").await;
    }
    server.restart().await;
    let (request, with_wait, fate) = tokio::join!(
        scene.request(None, async || delay(&url, lock).await),
        scene.request(Some(CALLERS_WAIT), async || "granted"),
        scene.fate(),
    );
    [fate, request, with_wait]
}

pub async fn restart_while_cut_off(lock: Lock) -> String {
    let mut server = start_server().await;
    let proxy = Proxy::in_front_of(server.addr()).await;
    let scene = Scene::start(lock, &proxy.url(), &server.url()).await;
    proxy.refuse().await;
    server.restart().await;
    scene.fate().await
}

/// The holder gets no reset, as when the server's host loses power. It can make a new connection.
pub async fn restart_in_silence(lock: Lock, keeps_data: bool) -> String {
    let mut server = start_server().await;
    let proxy = Proxy::in_front_of(server.addr()).await;
    let scene = Scene::start(lock, &proxy.url(), &server.url()).await;
    if keeps_data {
        server.run("SAVE").await;
    }
    proxy.half_open();
    server.restart().await;
    match lock {
        // A port notices the silence only at its next poll, which may come before or after the end
        // of the pause. So both outcomes are right.
        Lock::Guard | Lock::BehindTrait | Lock::ByName | Lock::Lease if !keeps_data => {
            assert!(!scene.fates().await.contains(&"work stopped"));
            format!("lock kept or {TWO_HOLDERS}")
        }
        _ => scene.fate().await,
    }
}

/// The primary crashes once its replica has the keys, and the address moves to that replica.
pub async fn failover(lock: Lock) -> String {
    let mut primary = start_server().await;
    let replica = replica_of(&primary).await;
    let address = Proxy::in_front_of(primary.addr()).await;
    let scene = Scene::start(lock, &address.url(), &address.url()).await;
    primary.run("SET replicated 1").await;
    let has_keys = async || replica.get("replicated").await.is_some();
    eventually("the replica has the keys", has_keys).await;
    primary.kill();
    replica.run("REPLICAOF NO ONE").await;
    address.move_to(replica.addr());
    scene.fate().await
}

/// A cache is full for a moment, and evicts all keys that have a TTL.
pub async fn eviction(lock: Lock) -> String {
    let server = start_server().await;
    server.run("CONFIG SET maxmemory-policy volatile-lru").await;
    server.run("CONFIG SET maxmemory 100mb").await;
    let scene = Scene::start(lock, &server.url(), &server.url()).await;
    server.run("CONFIG SET maxmemory 1").await;
    let has_evicted = async || server.get(&key("job", TTLS[0])).await.is_none();
    eventually("the key is evicted", has_evicted).await;
    server.run("CONFIG SET maxmemory 100mb").await;
    scene.fate().await
}

async fn time_to_live(server: &Server) -> Duration {
    Duration::from_millis(server.ask(&format!("PTTL {}", key("job", TTLS[0]))).await)
}

/// For how long others wait if the holder crashes now, and if it never releases. A real clock shows
/// only whether the key is extended; `tests/memory/one_server/stoppable.rs` shows for how long.
pub async fn crash_or_hang(lock: Lock) -> [String; 2] {
    let server = start_server().await;
    let _scene = Scene::start(lock, &server.url(), &server.url()).await;
    let first = time_to_live(&server).await;
    let after_crash = match first.as_secs() {
        0..=10 => "10 s".to_owned(),
        _ if first > TTLS[1] && first <= TTLS[0] => "its TTL".to_owned(),
        _ => format!("{first:?}"),
    };
    let hang = Duration::from_secs(12);
    sleep(hang).await;
    let after_hang = match time_to_live(&server).await + hang / 2 > first {
        true => "`max_hold` plus up to 10 s".to_owned(),
        false => after_crash.clone(),
    };
    [after_crash, after_hang]
}

pub async fn without_scripts(lock: Lock) -> String {
    let server = start_server().await;
    server
        .run("ACL SETUSER default -@all +@connection +set +get +del +info +pexpire +pttl")
        .await;
    let Ok(client) = Client::start(lock, &server.url()).await else {
        return "`connect` fails".into();
    };
    let outcome = async |key| {
        let is_granted = client.attempt(key, TTLS[0]).await.unwrap();
        match (is_granted, server.get(key).await) {
            // There is no other client, so this key is the attempt's own.
            (_, Some(_)) => "releases fail",
            (true, None) => "locks work",
            (false, None) => "reported as busy",
        }
    };
    let usual = outcome("job").await;
    // rslock gives up on a reply after 500 ms. It then fails to release that attempt's key, and takes
    // the key for another holder's. A busy machine can cause that, and the cell must not change.
    server.run("CLIENT PAUSE 700 WRITE").await;
    assert_eq!(outcome("late").await, usual, "{lock:?}");
    usual.into()
}

/// Two clients with this lock and two hand-written ones take turns.
pub async fn beside_old_clients(lock: Lock) -> String {
    let server = start_server().await;
    let url = server.url();
    let clients = [lock, lock, Lock::ByHand, Lock::ByHand].map(|lock| Client::start(lock, &url));
    let inside = Arc::new(AtomicUsize::new(0));
    let overlaps = Arc::new(AtomicUsize::new(0));
    let take_turns = async |client: anyhow::Result<Client>| {
        let client = client.unwrap();
        let mut turns = 0;
        while turns < 20 {
            let (inside, overlaps) = (inside.clone(), overlaps.clone());
            let work = Box::pin(async move {
                overlaps.fetch_add(inside.fetch_add(1, SeqCst), SeqCst);
                sleep(PAUSE / 10).await;
                inside.fetch_sub(1, SeqCst);
                Ok(())
            });
            turns += usize::from(client.run_or_skip("job", TTLS[0], work).await.unwrap());
            sleep(PAUSE.mul_f64(random_share())).await;
        }
    };
    finished(join_all(
        join_all(clients).await.into_iter().map(take_turns),
    ))
    .await;
    match overlaps.load(SeqCst) {
        0 => "one holder at a time".into(),
        count => format!("{count} overlaps"),
    }
}
