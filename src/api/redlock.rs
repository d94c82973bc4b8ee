//! `Redlock`, the library's entry point. A `Redlock` is a handle to the connections and settings
//! that all locks on one set of masters share.

use std::fmt;
use std::sync::Arc;

use futures::future::join_all;
use tokio::runtime::Handle;
use tokio::time::sleep;

use crate::api::builder::Builder;
use crate::api::inspection::Inspection;
use crate::api::permit::check_permit_count;
use crate::api::request::Request;
use crate::api::several::AllOf;
use crate::coordinator::events::Observer;
use crate::coordinator::{Coordinator, Masters};
use crate::core::Terms;
use crate::error::InvalidRequest;
use crate::format::permits;
use crate::health::clients::Clients;
use crate::health::{ForecastSettings, MasterStates};
use crate::master::{MasterState, Opener, Warning};
use crate::runtime::clock::Clock;
use crate::settings::Settings;
use crate::settings::shared::ConnectionName;
use crate::settings::timing::SECOND_LOOK_AFTER;

/// A client for distributed locks on independent Redis servers, the *masters*. Make one `Redlock`
/// with the [`builder`](Self::builder) at start-up, and request locks with [`lock`](Self::lock).
///
/// You need no connection pool. Clones are cheap, and all clones share the same few connections to
/// each master. A connection that breaks is reopened.
///
/// You also can't give a `Redlock` a pool of your own, for two reasons. A release must reach the
/// server after the `SET` that acquired the lock, so both commands need the same connection. And
/// extensions must go on while your pool is exhausted or your runtime is blocked.
///
/// # Memory in an outage
///
/// If the only server hangs for 3 minutes, the heap grows by 2 MB at 20 requests a second, and by
/// just under 20 MB at 500. Most of that is the requests that wait. A new lock comes within 0.5 s
/// of the server's return. The repository's benchmark `outage` measures this.
///
/// # Load on the masters
///
/// A `Redlock` has one connection to each master, and one more for each multi-thread runtime that
/// uses it. It also has one to each sentinel, and to each cluster node that stores no locks.
///
/// These are the commands that one process sends to a master in a minute, with a multi-thread
/// runtime and default settings on Redis 7.0. A provider that bills by the command may also count
/// those inside scripts.
///
/// | | without replicas | with a replica | further commands inside scripts |
/// |---|---|---|---|
/// | an idle process | 48 | 168 | 0 |
/// | each held lock adds | 36 | 54 | 72 |
/// | a waiting task adds | 60 | | 420 |
///
/// - Acquiring and releasing a free lock takes 2 commands, or 4 with those inside scripts. On a
///   server that can [evict keys](crate::guide::operations#eviction), the ledger adds more.
/// - All tasks of a process that wait for one lock send each master one command a second in total.
///   Another library's release wakes nobody. So behind such a holder, the first waiting process
///   polls and watches the key several times a second, and tries after each change.
/// - A waiter is woken by a pub/sub message, which a cluster forwards to all its nodes.
/// - A cycle with a fencing token takes 12 commands, counting those inside scripts.
/// - If a master can fail over, the client confirms each second that its server is still the
///   primary. Behind Sentinel, it asks the sentinels.
/// - Each candidate in an election keeps asking, so let only a few processes stand for leader.
///   `Election::watch` keeps asking too, while `Election::leader` asks once.
/// - In a master's memory, a lock takes about 300 bytes, a job's marker 210, and a counter for
///   fencing tokens 200. On a server that can evict keys, [a marker takes more](Request::once).
///
/// | one master without replicas | commands sent | with those inside scripts |
/// |---|---|---|
/// | watching an election adds | 240 a minute | 720 |
/// | three processes that campaign for leader, in all | 228 a minute | 1 200 |
/// | a run of `once` that ends within 10 ms | 5 | 9 |
/// | a section of 300 ms, if four processes take turns | 10 | 41 |
///
/// In the repository, `cargo bench -p redquorum-benches --bench costs` counts the commands.
#[doc(alias("LockManager", "pool"))]
#[derive(Clone)]
pub struct Redlock {
    pub(crate) coordinator: Arc<Coordinator>,
}

impl Redlock {
    /// Returns a builder with the default settings. Add the masters, and then call
    /// [`connect`](Builder::connect) or [`build`](Builder::build).
    ///
    /// ```no_run
    /// # async fn doc() -> Result<(), redquorum::ConnectError> {
    /// let masters = ["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"];
    /// let builder = redquorum::Redlock::builder().key_prefix("lock:");
    /// let redlock = builder.masters(masters).connect().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn builder() -> Builder {
        Builder::new()
    }

    /// Creates a `Redlock` from what the builder has validated. `openers` has each master's
    /// address, and the function that opens a connection to the master. `observer` is the callback
    /// for the `redquorum` command's events, and `clock` measures the leases.
    pub(super) fn from_parts(
        openers: Vec<(Arc<str>, Opener)>,
        settings: Settings,
        observer: Observer,
        clock: Clock,
    ) -> Self {
        let coordinator = Arc::new(Coordinator::new(openers, settings, observer, clock));
        // Publish the settings as metrics only if the masters are real. In-memory and simulated
        // masters can be recognised by their clock, which is tokio's.
        #[cfg(feature = "metrics")]
        crate::metrics::start(matches!(clock, Clock::System).then_some(&coordinator.settings));
        #[cfg(feature = "testing")]
        crate::coordinator::leak_detector::LeakDetector::watch(&coordinator);
        Self { coordinator }
    }

    /// Creates a request for the exclusive lock of a resource. The lock's key on the masters is the
    /// [key prefix](Builder::key_prefix), followed by the unchanged bytes of `resource`.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn doc(redlock: redquorum::Redlock, id: u64) -> anyhow::Result<()> {
    /// let shipping = redlock.lock(format!("order:{id}")).run(async |lease| {
    ///     lease.reserve(Duration::from_secs(1)).await?;
    ///     // … update the order, with a timeout of one second …
    ///     anyhow::Ok(())
    /// });
    /// shipping.await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// After `let guard = redlock.lock(key).await?`, the lock is extended until the guard is
    /// dropped. To make it expire instead, set a [`ttl`](Request::ttl) on the request.
    ///
    /// **Pass an id as text**, as in `lock(format!("order:{id}"))`. A `Uuid` is accepted too, but
    /// as 16 raw bytes, so `lock(id)` and `lock(id.to_string())` don't exclude each other.
    ///
    /// The resource must not be empty, and the key must not be longer than 8 KiB. Keys that have a
    /// hash tag and end with `:fence`, `:queue` or `:since`, such as `{orders:42}:fence`, are
    /// reserved for the library's own data. A request that breaks these rules fails with
    /// [`InvalidRequest`].
    ///
    /// Nothing is sent until you await the request, which you must do in a tokio runtime.
    #[doc(alias("acquire", "acquire_no_guard", "mutex", "write_lock", "rwlock"))]
    pub fn lock(&self, resource: impl AsRef<[u8]>) -> Request {
        Request::new(self.coordinator.clone(), resource.as_ref())
    }

    /// Creates a request that acquires the locks of all these resources, or of none. A resource
    /// that is named twice counts once. As for [`lock`](Self::lock), pass ids as text.
    ///
    /// There may be 1 to 10 000 resources; otherwise the request is
    /// [invalid](InvalidRequest::TooManyResources).
    ///
    /// Each resource gets an ordinary lock. The request waits for busy locks in sorted order, and
    /// meanwhile keeps the locks that come earlier in that order. If it has waited about half a
    /// second for one lock, it releases the locks that it has, and goes on waiting. So there is no
    /// deadlock, whatever order other clients use.
    ///
    /// That half second can grow: once the request has waited long for one lock, it keeps its locks
    /// during later waits for up to twice the length of that wait. Otherwise holders with long
    /// critical sections could starve the request.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let transfer = redlock.lock_all(["account:7", "account:9"]).run(async |_lease| {
    ///     // … move money from one to the other …
    ///     anyhow::Ok(())
    /// });
    /// transfer.await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// In the repository's benchmark `contention`, the wait for 2 to 200 busy resources is 0.80 to
    /// 1.14 times the wait for acquiring them one by one.
    #[doc(alias = "multilock")]
    pub fn lock_all<R: AsRef<[u8]>>(
        &self,
        resources: impl IntoIterator<Item = R>,
    ) -> Request<AllOf> {
        let names = resources.into_iter().map(|name| name.as_ref().into());
        // `AllOf` has the list of resources, so the request's own resource stays empty.
        self.lock([]).with_kind(AllOf::new(names))
    }

    /// Returns who holds the lock of a resource, and the least time until the lock expires. Use
    /// this to find out why a request waits. All masters are asked, and only what a quorum agrees
    /// on counts. Like [`masters`](Self::masters), the call waits for connections that are still
    /// being opened.
    ///
    /// Don't base decisions on the answer: by the time you read it, somebody else may have the
    /// lock.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) {
    /// use redquorum::Inspection;
    ///
    /// if let Inspection::Held(holders) = redlock.inspect("report:daily").await {
    ///     println!("{:?} has it for {:?} more", holders[0].owner, holders[0].remaining);
    /// }
    /// # }
    /// ```
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime, or if the runtime's timer or I/O is not enabled.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing.
    #[doc(alias("is_locked", "is_freed", "query_redis_for_key_value"))]
    pub async fn inspect(&self, resource: impl AsRef<[u8]>) -> Inspection {
        let mut found = self.coordinator.inspect(&[resource]).await;
        found.pop().expect("one was asked for")
    }

    /// [Inspects](Self::inspect) each of several resources, in the given order. Panics and cancel
    /// safety are as for `inspect`.
    pub async fn inspect_all<R: AsRef<[u8]>>(
        &self,
        resources: impl IntoIterator<Item = R>,
    ) -> Vec<Inspection> {
        let names: Vec<Vec<u8>> = resources
            .into_iter()
            .map(|name| name.as_ref().into())
            .collect();
        let mut found = Vec::with_capacity(names.len());
        // The keys are read in batches, because one script for very many keys would block the
        // masters.
        for batch in names.chunks(1_024) {
            found.extend(self.coordinator.inspect(batch).await);
        }
        found
    }

    /// [Inspects](Self::inspect) each [permit](Request::one_of) of a semaphore, in the order of the
    /// permits' numbers. Panics and cancel safety are as for `inspect`.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// for (number, permit) in redlock.inspect_permits("gpu", 4).await?.iter().enumerate() {
    ///     println!("GPU {number}: {permit:?}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`InvalidRequest::Permits`] unless there are 1 to 1 024 permits.
    pub async fn inspect_permits(
        &self,
        resource: impl AsRef<[u8]>,
        permits: usize,
    ) -> Result<Vec<Inspection>, InvalidRequest> {
        let semaphore = permits::semaphore(resource.as_ref());
        let names =
            (0..check_permit_count(permits)?).map(|number| permits::permit(&semaphore, number));
        Ok(self.inspect_all(names).await)
    }

    /// Waits for the releases that run in the background, after a guard or request was dropped or
    /// an attempt has failed. The call does not wait for a master whose connection broke, or that
    /// did not answer within the short [master timeout](Builder::master_timeout), 50 ms by default.
    /// The release is sent to such a master again when it can be reached.
    ///
    /// A process that exits waits up to a second for the releases of its dropped guards. Call
    /// `settled` before that if a request was dropped, or if the process ends without `exit`, as by
    /// `exec`. Call it in the runtime that acquired the locks.
    ///
    /// `settled` also waits up to 1 s until your subscriber and recorder have received the queued
    /// [log lines and metrics](crate::guide::runtime#logs-and-metrics). So call it before a test reads the log or
    /// the metrics, and before a fork.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let guard = redlock.lock("report").await?;
    /// drop(guard); // starts a release in the background
    /// redlock.settled().await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing.
    pub async fn settled(&self) {
        self.coordinator.background().unsettled.closed().await;
        self.coordinator.wait_until_reported().await;
    }

    /// Checks the health of each master: whether the master is connected, whether it could vote on
    /// a lock with the default TTL (and if not, why), and how long it takes to answer.
    ///
    /// Each master is sent a write that changes nothing, over this runtime's connection and over
    /// the connection that extends locks. The call waits for connections that are still being
    /// opened, for six connect timeouts at most. The result displays as a table. Below the table, a
    /// forecast says which incidents, such as a restart or a failover, a held lock would
    /// [survive](MasterStates::forecast):
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) {
    /// let masters = redlock.masters().await;
    /// println!("{masters}");
    /// let healthy = masters.has_quorum();
    /// # }
    /// ```
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime, or if the runtime's timer or I/O is not enabled.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing.
    pub async fn masters(&self) -> MasterStates {
        let masters = self.coordinator.masters(&Handle::current());
        let states = (0..masters.all.len()).map(|master| self.master_state(&masters, master));
        self.judge(join_all(states).await)
    }

    /// For the `redquorum` command: like [`masters`](Self::masters), and also scans servers with a
    /// ledger for markers that have no copy.
    #[doc(hidden)]
    pub async fn masters_and_markers(&self) -> MasterStates {
        let masters = self.coordinator.masters(&Handle::current());
        let states = masters.all.iter().enumerate().map(async |(index, master)| {
            let mut state = self.master_state(&masters, index).await;
            // Without a count, the forecast still says which markers have a copy.
            if state
                .known_setup()
                .is_some_and(|setup| setup.ledger.is_some())
                && let Ok(count @ 1..) = master.count_markers_without_copy().await
            {
                state.record_markers_without_copy(count);
            }
            state
        });
        self.judge(join_all(states).await)
    }

    fn judge(&self, states: Vec<MasterState>) -> MasterStates {
        let settings = &self.coordinator.settings;
        let forecast_settings = ForecastSettings {
            terms: self.default_terms(),
            drift: settings.drift,
            quarantine: settings.quarantine(),
            has_margin: settings.survive_failover.unwrap_or(true),
            wait: settings
                .wait
                .unwrap_or_else(|| settings.longest_overlap.default_wait().into()),
        };
        MasterStates::new(states, settings.quorum.needed(), forecast_settings)
    }

    /// Whether the quarantine is on, for the `redquorum` command. A URL can turn it off.
    #[doc(hidden)]
    pub fn has_restart_quarantine(&self) -> bool {
        self.coordinator.settings.restart_quarantine
    }

    /// Lists the clients that are connected to the masters, for the `redquorum` command; see
    /// [`clients`](crate::health::clients).
    #[doc(hidden)]
    pub async fn clients(&self) -> Clients {
        let mut clients = self.list_clients().await;
        if clients.needs_second_look() {
            // There is a warning, and some client is missing from a master's list. That client may
            // only be reconnecting to a restarted server, in which case the warning is false. Give
            // it time, and list the clients again.
            sleep(SECOND_LOOK_AFTER).await;
            clients = self.list_clients().await;
        }
        let masters = self.coordinator.masters(&Handle::current());
        let warnings = join_all(masters.all.iter().map(|master| master.address_warning())).await;
        for (master, warning) in masters.all.iter().zip(warnings) {
            if let Some(warning) = warning {
                let text = format!("{}: {warning}", master.address());
                clients.warnings.push(Warning::mistake(text));
            }
        }
        clients
    }

    /// Asks each master once for its connections, and groups the clients by their settings.
    async fn list_clients(&self) -> Clients {
        let settings = &self.coordinator.settings;
        let masters = self.coordinator.masters(&Handle::current());
        let lists = join_all(masters.all.iter().map(|master| master.clients())).await;
        let addresses = masters.all.iter().map(|master| master.address().clone());
        let own_name = ConnectionName::of_this_process(settings);
        Clients::new(
            &own_name,
            addresses.zip(lists).collect(),
            settings.can_fail_over(),
        )
    }

    /// Checks the master with this index over two connections, and returns the worse state. The
    /// first is the caller's connection in `masters`, which acquires locks. The second is the
    /// background connection, which extends locks. If the two are the same, the master is checked
    /// once.
    pub(super) async fn master_state(&self, masters: &Masters, master: usize) -> MasterState {
        let ttl = self.default_terms().ttl();
        let foreground = &masters.all[master];
        let background = &self.coordinator.background_masters(masters).all[master];
        if Arc::ptr_eq(foreground, background) {
            return foreground.state(ttl).await;
        }
        let (foreground, background) = tokio::join!(foreground.state(ttl), background.state(ttl));
        foreground.worse(background)
    }

    /// The TTL, drift allowance and minimum validity of a request that sets no TTL of its own.
    fn default_terms(&self) -> Terms {
        let settings = &self.coordinator.settings;
        settings
            .terms(settings.ttl)
            .expect("it was checked when this was built")
    }

    /// The masters' addresses, without credentials, in the configured order.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.coordinator.addresses()
    }
}

impl fmt::Debug for Redlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Redlock")
            .field("masters", &self.addresses().collect::<Vec<_>>())
            .field("quorum", &self.coordinator.settings.quorum.needed())
            .finish_non_exhaustive()
    }
}
