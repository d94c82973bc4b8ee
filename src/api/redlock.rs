//! The coordinator: what all locks of one set of masters share.

use std::fmt;
use std::sync::Arc;

use futures::future::join_all;
use tokio::runtime::Handle;

use crate::api::inspection::Inspection;
use crate::api::request::Request;
use crate::api::several::AllOf;
use crate::coordinator::Coordinator;
use crate::core::Ttl;
use crate::master::MasterStates;

/// A coordinator of locks over N independent masters. Make one and share it: clones
/// are cheap, and use the same connections.
#[derive(Clone)]
pub struct Redlock {
    pub(crate) coordinator: Arc<Coordinator>,
}

impl Redlock {
    /// Asks for the lock of a resource. Its bytes become the key on the masters as
    /// they are, after the configured prefix.
    ///
    /// The resource must not be empty, and the key must not be longer than 8 KiB. Keys
    /// with a hash tag that end with `:fence`, `:queue` or `:since`
    /// (`{orders:42}:fence`) are reserved for what the library keeps beside the locks.
    /// Other requests are refused ([`InvalidRequest`](crate::InvalidRequest)).
    ///
    /// Does nothing until the request is awaited. That must be in a tokio runtime.
    pub fn lock(&self, resource: impl AsRef<[u8]>) -> Request {
        Request::new(self.coordinator.clone(), resource.as_ref())
    }

    /// Asks for the locks of several resources: for all of them or none. A resource that is named twice counts once.
    ///
    /// Each of them is an ordinary lock. While one of them is taken, the others are released, so that there is no
    /// deadlock, whatever others do.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) -> Result<(), Box<dyn std::error::Error>> {
    /// let accounts = redlock.lock_all(["account:7", "account:9"]).await?;
    /// // … move money from one to the other …
    /// accounts.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn lock_all<R: AsRef<[u8]>>(
        &self,
        resources: impl IntoIterator<Item = R>,
    ) -> Request<AllOf> {
        let mut names: Vec<Arc<[u8]>> = Vec::new();
        for resource in resources {
            if !names.iter().any(|name| **name == *resource.as_ref()) {
                names.push(resource.as_ref().into());
            }
        }
        let resources = names.into();
        self.lock([]).of_kind(AllOf { resources })
    }

    /// Who has the lock of a resource just now, and for how long at least: for people who look for the reason why
    /// something waits. All masters are asked, and only what a quorum says counts.
    ///
    /// Nothing may be decided by it: by the time you read the answer, somebody else may have the lock.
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
    pub async fn inspect(&self, resource: impl AsRef<[u8]>) -> Inspection {
        let mut found = self.coordinator.inspect(&[resource]).await;
        found.pop().expect("one was asked for")
    }

    /// Waits until no release goes on in the background: of guards and requests that
    /// were dropped, and of attempts that failed. It does not wait for a master whose
    /// connection broke, or that did not answer within the
    /// [master time-out](crate::Builder::master_timeout): the release is repeated there
    /// when the master can be reached again.
    ///
    /// Call it at the end of the program, in the runtime that took the locks. A release
    /// that was not sent yet is lost with the process, and its key stays until the TTL
    /// ends.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing.
    pub async fn settled(&self) {
        self.coordinator.settled().await;
    }

    /// How each master is just now: whether it is connected, whether it would
    /// have a vote on a lock with the default TTL and why not, and how long it
    /// takes to answer. Each is sent a write that changes nothing, over this runtime's connection and over the one that
    /// extends locks. Connections that are being made are awaited, for six connect timeouts at most.
    /// Shown, it is a table:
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
        let ttl = Ttl::new(settings.ttl).expect("it was checked when this was built");
        let masters = self.coordinator.masters(&Handle::current());
        let lasting = self.coordinator.lasting_masters(&masters);
        let states = (0..masters.all.len()).map(|master| {
            let (own, lasting) = (&masters.all[master], &lasting.all[master]);
            async move {
                if Arc::ptr_eq(own, lasting) {
                    return own.state(ttl).await;
                }
                let (own, lasting) = tokio::join!(own.state(ttl), lasting.state(ttl));
                own.worse(lasting)
            }
        });
        MasterStates::new(join_all(states).await, settings.quorum.needed())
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
