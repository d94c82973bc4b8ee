//! An in-process master, for the tests of this library and of its users. [`MemoryMaster`] is the
//! handle with which a test injects faults. `server.rs` executes the commands, `waiters.rs` and
//! `queue.rs` keep the queues, `clients.rs` notifies clients, and `view.rs` implements the `Master`
//! trait for one `Redlock`.

mod clients;
mod counter;
mod queue;
mod server;
#[cfg(test)]
mod tests;
mod view;
mod waiters;

use std::collections::BTreeMap;
use std::fmt;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures::future::Either;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until};

use self::server::{MemoryServer, Reachability, StoredKey, TimedReply, Value};
use self::view::MemoryMasterView;
use super::read::Content;
use super::{Action, Command, ConnectionOwner, Eligibility, Fault, Reply};
use crate::format::token::ClientName;
use crate::runtime::mutex::lock;
use crate::settings::timing::FOR_EVER;

/// An in-memory master for tests. Keys expire by tokio's clock, so a test with paused time is exact
/// and takes no real time. You can make the master fail in the ways that real servers do.
///
/// A new `MemoryMaster` counts as having been up forever. After [`kill`](Self::kill) and
/// [`restart`](Self::restart), the master can't vote until the
/// [quarantine](crate::Builder::restart_quarantine) is over. The master comes back empty, or with
/// the keys that were last [saved](Self::save).
///
/// As on real masters, a holder notices at once when its key is deleted, waiters queue and are called
/// in turn, and a lock is extended while its section blocks the thread. These things differ:
///
/// - Once time has been paused, locks are extended on the test's runtime, and so not while the test
///   blocks the runtime. [`blocking`](crate::blocking) always runs in real time.
/// - Pause time before you acquire a lock. A later pause can skip ahead while the library's thread
///   is still in charge of extending the lock, and the lock then expires.
/// - There are no replicas, failovers or ACLs, and keys are evicted only by [`evict`](Self::evict).
///
/// Clones refer to the same master, so a test can control the masters that it gave to the builder.
/// To pause time, as here, tokio needs its feature `test-util`.
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use redquorum::{MemoryMaster, Redlock};
///
/// let masters: Vec<_> = (1..=5).map(|n| MemoryMaster::new(format!("m{n}"))).collect();
/// let redlock = Redlock::builder().memory_masters(&masters).build()?;
///
/// masters[0].kill();
/// masters[1].stall();
/// let lock = redlock.lock("stock:7").await?;
/// assert_eq!(masters[2].get("stock:7").as_deref(), Some(lock.token()));
/// lock.release().await?;
/// assert_eq!(masters[2].get("stock:7"), None);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct MemoryMaster {
    shared: Arc<Shared>,
}

struct Shared {
    address: Arc<str>,
    /// When the master was created.
    origin: Instant,
    memory: Mutex<MemoryServer>,
}

impl MemoryMaster {
    /// Creates a healthy master without keys. `name` serves as the master's address.
    pub fn new(name: impl Into<String>) -> Self {
        let now = Instant::now();
        Self {
            shared: Arc::new(Shared {
                address: name.into().into(),
                origin: now,
                memory: Mutex::new(MemoryServer::new(now)),
            }),
        }
    }

    /// Kills the server: connections break, and all data is lost except what was
    /// [saved](Self::save).
    pub fn kill(&self) {
        let mut memory = self.memory();
        memory.break_connection();
        memory.killed = true;
        memory.kills += 1;
        memory.keys = memory.saved.clone();
        memory.evicted.clear();
    }

    /// Saves the current keys, as `SAVE` does. After each [`kill`](Self::kill), the master comes
    /// back with the saved keys, however old the snapshot is by then.
    pub fn save(&self) {
        let mut memory = self.memory();
        let all = memory.evicted.iter().chain(&memory.keys);
        memory.saved = all
            .map(|(key, stored)| (key.clone(), stored.clone()))
            .collect();
    }

    /// Cuts the master off the network. Connections break, but the master keeps its keys.
    pub fn cut_off(&self) {
        self.memory().break_connection();
    }

    /// Makes the master reachable again, after [`kill`](Self::kill) or [`cut_off`](Self::cut_off).
    pub fn restart(&self) {
        self.resume();
    }

    /// Pauses the server. The server accepts commands, but executes and answers none until
    /// [`resume`](Self::resume). Keys still expire.
    pub fn stall(&self) {
        self.memory().reachability = Reachability::Stalled;
    }

    /// Resumes the server: pending commands are executed now, in order.
    pub fn resume(&self) {
        {
            let mut memory = self.memory();
            if memory.reachability != Reachability::Healthy {
                memory.reachability = Reachability::Healthy;
                memory.clients.notify_all_changed();
            }
            memory.resumed_at = Instant::now();
            memory.silent_since = None;
            if memory.killed {
                memory.killed = false;
                memory.restarted_at = Some(Instant::now());
            }
        }
        self.retry_releases();
    }

    /// Deletes all keys, as an operator could with `DEL`. Unlike after [`flush`](Self::flush), no
    /// quarantine follows, so holders lose their locks.
    pub fn wipe(&self) {
        let mut memory = self.memory();
        memory.keys.clear();
        memory.evicted.clear();
        memory.queues.clear();
        memory.clients.notify_all_changed();
    }

    /// Loses all keys, as in `FLUSHALL`, or when an `allkeys-*` policy evicts everything. That counts
    /// as a restart: the master has a [quarantine](crate::Builder::restart_quarantine), in which
    /// holders put their keys back. Markers are lost.
    pub fn flush(&self) {
        self.memory().restarted_at = Some(Instant::now());
        self.wipe();
    }

    /// Evicts all keys that have a TTL, as a full server with a `volatile-*` policy can. As on a real
    /// server, the library's next command for a lock or a marker puts its key back, so none is lost.
    pub fn evict(&self) {
        self.memory().evict();
    }

    /// Delays each command and each answer by `each_way`.
    pub fn delay(&self, each_way: Duration) {
        self.memory().delay = each_way.min(FOR_EVER);
    }

    /// Loses the next `count` commands on their way to the master. The commands are neither
    /// executed nor answered.
    pub fn lose_requests(&self, count: usize) {
        self.memory().requests_to_lose = count;
    }

    /// Loses the answers to the next `count` commands. The commands are still executed.
    pub fn lose_replies(&self, count: usize) {
        self.memory().replies_to_lose = count;
    }

    /// With `true`, the master answers each command with an error and executes nothing, like a
    /// server that is out of memory. With `false`, the master works again.
    pub fn reject(&self, rejects: bool) {
        self.memory().rejects = rejects;
        self.retry_releases();
    }

    /// The value of a string key, or `None` if there is no such key. The counters of fenced locks
    /// are hashes: use [`get_hash`](Self::get_hash).
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<String> {
        let memory = self.memory();
        let entry = memory.unexpired(key.as_ref(), Instant::now())?;
        entry.text().map(str::to_owned)
    }

    /// The fields of a hash key, or `None` if there is no such key.
    pub fn get_hash(&self, key: impl AsRef<[u8]>) -> Option<BTreeMap<String, String>> {
        let memory = self.memory();
        let entry = memory.unexpired(key.as_ref(), Instant::now())?;
        match &entry.value {
            Value::Hash(fields) => Some(fields.clone()),
            Value::Text(_) | Value::Shares(_) => None,
        }
    }

    /// The time until a key expires. `None` if the key does not exist or has no expiry.
    pub fn expires_in(&self, key: impl AsRef<[u8]>) -> Option<Duration> {
        let now = Instant::now();
        let memory = self.memory();
        let expires = memory.unexpired(key.as_ref(), now)?.expires?;
        Some(expires - now)
    }

    /// Sets a key, as another client could. Without a TTL, the key is [not a
    /// lock](crate::LockError::NotALock).
    pub fn set(&self, key: impl AsRef<[u8]>, value: impl Into<String>, ttl: Option<Duration>) {
        self.set_entry(key.as_ref(), Value::Text(value.into()), ttl);
    }

    /// Sets a key to a hash with these fields, as another client could.
    pub fn set_hash(
        &self,
        key: impl AsRef<[u8]>,
        fields: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
        ttl: Option<Duration>,
    ) {
        let fields = fields.into_iter();
        let fields = fields.map(|(field, value)| (field.into(), value.into()));
        self.set_entry(key.as_ref(), Value::Hash(fields.collect()), ttl);
    }

    fn set_entry(&self, key: &[u8], value: Value, ttl: Option<Duration>) {
        let entry = StoredKey {
            value,
            expires: ttl.map(|ttl| Instant::now() + ttl.min(FOR_EVER)),
        };
        let mut memory = self.memory();
        memory.keys.insert(key.to_vec(), entry);
        memory.clients.notify_changed(key);
    }

    /// Deletes a key, as an operator could.
    pub fn delete(&self, key: impl AsRef<[u8]>) {
        let mut memory = self.memory();
        memory.keys.remove(key.as_ref());
        memory.evicted.remove(key.as_ref());
        memory.clients.notify_changed(key.as_ref());
    }

    /// The master's keys that have not expired.
    pub fn keys(&self) -> Vec<Vec<u8>> {
        let now = Instant::now();
        let memory = self.memory();
        let live = |key: &&Vec<u8>| memory.unexpired(key, now).is_some();
        memory.keys.keys().filter(live).cloned().collect()
    }

    /// How many commands the master has executed. The checks with which a holder watches its key,
    /// and the reads of markers, are not counted here, nor by
    /// [`lose_requests`](Self::lose_requests) and [`lose_replies`](Self::lose_replies).
    pub fn executed(&self) -> usize {
        self.memory().executed
    }

    pub(crate) fn seen_by(
        self,
        eligibility: Eligibility,
        owner: ConnectionOwner,
    ) -> MemoryMasterView {
        MemoryMasterView::new(self, eligibility, owner)
    }

    pub(crate) fn origin(&self) -> Instant {
        self.shared.origin
    }

    /// Locks the server's state, and executes all commands that have arrived by now.
    fn memory(&self) -> MutexGuard<'_, MemoryServer> {
        let mut memory = lock(&self.shared.memory);
        memory.execute_arrived(Instant::now());
        memory
    }

    /// Executes the unconfirmed releases, if the master is healthy.
    fn retry_releases(&self) {
        let now = Instant::now();
        let mut memory = self.memory();
        if memory.reachability == Reachability::Healthy && !memory.rejects {
            for unconfirmed in mem::take(&mut memory.unconfirmed) {
                let release = unconfirmed.command(Action::ReleaseAndWake(ClientName::NOBODY));
                // Whatever the reply, the token is gone.
                let _ = memory.execute(&release, now);
                unconfirmed.confirm();
            }
        }
    }
}

/// The methods behind a `MemoryMasterView`.
impl MemoryMaster {
    pub(crate) fn address(&self) -> &Arc<str> {
        &self.shared.address
    }

    /// Sends a command. Returns the reply if it is immediate, or else a future.
    fn send(&self, command: &Arc<Command>) -> Either<Reply, impl Future<Output = Reply> + use<>> {
        let mut memory = self.memory();
        let (mut reply, arrives) = memory.enqueue(command);
        let delay = memory.delay;
        let messages = memory.clients.messages;
        memory.execute_arrived(Instant::now());
        // If the command has woken a waiter, the reply is deferred so that the waiter runs first.
        // The sender could otherwise take the lock again at once.
        let has_woken = memory.clients.messages != messages;
        drop(memory);
        if delay.is_zero()
            && !has_woken
            && let Ok((answer, _)) = reply.try_recv()
        {
            return Either::Left(answer);
        }
        Either::Right(await_reply(self.clone(), arrives, reply, delay))
    }

    /// The fault if this master is cut off or silent.
    pub(super) fn fault(&self) -> Option<Fault> {
        self.memory().refusal()
    }

    /// Reads the content of each key, after the simulated round trip and any stall.
    pub(super) async fn read(&self, keys: &[Arc<[u8]>]) -> Vec<Content> {
        sleep(self.round_trip()).await;
        while self.memory().reachability == Reachability::Stalled {
            sleep(Duration::from_millis(1)).await;
        }
        let now = Instant::now();
        let mut memory = self.memory();
        keys.iter().for_each(|key| memory.put_back(key));
        keys.iter().map(|key| memory.content(key, now)).collect()
    }

    pub(super) fn round_trip(&self) -> Duration {
        self.memory().delay * 2
    }

    /// The time since the server was flushed, or restarted after a kill. `None` if it never was.
    pub(super) fn uptime(&self) -> Option<Duration> {
        self.memory()
            .restarted_at
            .map(|restarted_at| restarted_at.elapsed())
    }
}

/// Waits until the command has arrived and been executed, and the reply has travelled back.
async fn await_reply(
    master: MemoryMaster,
    arrives: Instant,
    reply: oneshot::Receiver<TimedReply>,
    delay: Duration,
) -> Reply {
    if !delay.is_zero() {
        sleep_until(arrives).await;
        drop(master.memory());
    }
    let (answer, sent) = reply
        .await
        .map_err(|_| Fault::broken("the connection was closed"))?;
    let back = sent + delay;
    if back > Instant::now() {
        sleep_until(back).await;
    }
    answer
}

impl fmt::Debug for MemoryMaster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryMaster")
            .field("address", &self.shared.address)
            .finish_non_exhaustive()
    }
}
