//! `Redlock`, the entry point: a handle to what all locks on one set of masters share.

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
use crate::master::{MasterState, Opener};
use crate::runtime::clock::Clock;
use crate::settings::Settings;
use crate::settings::shared::ConnectionName;
use crate::settings::timing::SECOND_LOOK_AFTER;

/// A coordinator of locks over N independent masters. Make one with the [`builder`](Self::builder)
/// at start-up, and request locks with [`lock`](Self::lock).
///
/// You need no connection pool: clones are cheap, and all their tasks share the same few
/// connections to each master, which are reopened when they break.
///
/// It can't use your own pool either. A release must reach the server after the `SET` that it
/// undoes, so both need the same connection. Extensions must also go on while your pool is
/// exhausted or your runtime is blocked.
#[doc(alias("LockManager", "pool"))]
#[derive(Clone)]
pub struct Redlock {
    pub(crate) coordinator: Arc<Coordinator>,
}

impl Redlock {
    /// Begins a configuration, which [`connect`](Builder::connect) or [`build`](Builder::build)
    /// ends.
    ///
    /// ```no_run
    /// # async fn doc() -> Result<(), redquorum::ConnectError> {
    /// let masters = ["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"];
    /// let redlock = redquorum::Redlock::builder().masters(masters).connect().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn builder() -> Builder {
        Builder::new()
    }

    pub(super) fn from_parts(
        openers: Vec<(Arc<str>, Opener)>,
        settings: Settings,
        observer: Observer,
        clock: Clock,
    ) -> Self {
        let coordinator = Arc::new(Coordinator::new(openers, settings, observer, clock));
        #[cfg(feature = "metrics")]
        crate::metrics::start(matches!(clock, Clock::System).then_some(&coordinator.settings));
        #[cfg(feature = "testing")]
        crate::coordinator::leak_detector::LeakDetector::watch(&coordinator);
        Self { coordinator }
    }

    /// Asks for the lock of a resource. Its bytes become the key on the masters as
    /// they are, after the configured prefix.
    ///
    /// **Pass an id as text**, as in `lock(format!("order:{id}"))`. A `Uuid` is accepted too, but as
    /// its 16 raw bytes, so `lock(id)` and `lock(id.to_string())` don't exclude each other.
    ///
    /// The resource must not be empty, and the key must not be longer than 8 KiB. Keys
    /// with a hash tag that end with `:fence`, `:queue` or `:since`
    /// (`{orders:42}:fence`) are reserved for what the library keeps beside the locks.
    /// Other requests are refused ([`InvalidRequest`](crate::InvalidRequest)).
    ///
    /// Does nothing until the request is awaited. That must be in a tokio runtime.
    #[doc(alias("acquire", "acquire_no_guard", "mutex", "write_lock", "rwlock"))]
    pub fn lock(&self, resource: impl AsRef<[u8]>) -> Request {
        Request::new(self.coordinator.clone(), resource.as_ref())
    }

    /// Asks for the locks of several resources: for all of them or none. A resource that is named
    /// twice counts once. As for [`lock`](Self::lock), pass ids as text.
    ///
    /// There may be 1 to 10 000 resources; otherwise the request is
    /// [invalid](InvalidRequest::TooManyResources).
    ///
    /// Each is an ordinary lock. Busy ones are waited for in sorted order, and the earlier ones are
    /// kept meanwhile. After half a second without progress (later twice the longest wait) those
    /// are released, so there is no deadlock, whatever order others use.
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
    #[doc(alias = "multilock")]
    pub fn lock_all<R: AsRef<[u8]>>(
        &self,
        resources: impl IntoIterator<Item = R>,
    ) -> Request<AllOf> {
        let names = resources.into_iter().map(|name| name.as_ref().into());
        self.lock([]).of_kind(AllOf::new(names))
    }

    /// Who has the lock of a resource just now, and for how long at least: for people who look for
    /// the reason why something waits. All masters are asked, and only what a quorum says counts.
    /// Connections that are being made are awaited, as by [`masters`](Self::masters).
    ///
    /// Don't base decisions on it: by the time you read the answer, somebody else may have the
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
    /// Outside of a tokio runtime, or in one without its timer and I/O.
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
    /// safety are the same.
    pub async fn inspect_all<R: AsRef<[u8]>>(
        &self,
        resources: impl IntoIterator<Item = R>,
    ) -> Vec<Inspection> {
        let names: Vec<Vec<u8>> = resources
            .into_iter()
            .map(|name| name.as_ref().into())
            .collect();
        let mut found = Vec::with_capacity(names.len());
        // One script for very many keys would block the masters.
        for batch in names.chunks(1_024) {
            found.extend(self.coordinator.inspect(batch).await);
        }
        found
    }

    /// [Inspects](Self::inspect) each [permit](Request::one_of) of a resource, by number. Panics
    /// and cancel safety are the same.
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

    /// Waits until no release goes on in the background: of guards and requests that
    /// were dropped, and of attempts that failed. It does not wait for a master whose
    /// connection broke, or that did not answer within the short
    /// [master timeout](Builder::master_timeout): the release is repeated there
    /// when the master can be reached again.
    ///
    /// Call it at the end of the program, in the runtime that took the locks. A release
    /// that was not sent yet is lost with the process, and its key stays until the TTL
    /// ends.
    ///
    /// It then waits up to 1 s until the subscriber and the recorder have the
    /// [log lines and metrics](crate#logs-and-metrics) so far. So call it before a test reads them,
    /// and before a fork.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing.
    pub async fn settled(&self) {
        self.coordinator.background().unsettled.closed().await;
        self.coordinator.wait_until_reported().await;
    }

    /// How each master is just now: whether it is connected, whether it would have a vote on a lock
    /// with the default TTL and why not, and how long it takes to answer. Each is sent a write that
    /// changes nothing, over this runtime's connection and over the one that extends locks.
    /// Connections that are being made are awaited, for six connect timeouts at most. It displays
    /// as a table, followed by what locks [survive](MasterStates::forecast) there:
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
    /// Outside of a tokio runtime, or in one without its timer and I/O.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing.
    pub async fn masters(&self) -> MasterStates {
        let settings = &self.coordinator.settings;
        let masters = self.coordinator.masters(&Handle::current());
        let states = (0..masters.all.len()).map(|master| self.master_state(&masters, master));
        let states = join_all(states).await;
        let forecast_settings = ForecastSettings {
            terms: self.default_terms(),
            drift: settings.drift,
            quarantine: settings.quarantine(),
            has_margin: settings.survive_failover.is_on(),
            wait: settings
                .wait
                .unwrap_or_else(|| settings.longest_overlap.default_wait().into()),
        };
        MasterStates::new(states, settings.quorum.needed(), forecast_settings)
    }

    /// For the `redquorum` command; see [`clients`](crate::health::clients).
    #[doc(hidden)]
    pub async fn clients(&self) -> Clients {
        let clients = self.list_clients().await;
        if !clients.needs_second_look() {
            return clients;
        }
        sleep(SECOND_LOOK_AFTER).await;
        self.list_clients().await
    }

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

    /// Checks one master over the connection of `masters`, and over the one that extends locks.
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

    fn default_terms(&self) -> Terms {
        let settings = &self.coordinator.settings;
        settings
            .terms(settings.ttl)
            .expect("it was checked when this was built")
    }

    /// The masters' addresses, without credentials, in the order of the
    /// configuration.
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
