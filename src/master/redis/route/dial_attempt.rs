//! A *dial* is one attempt to connect. It lasts until the connection has proved useful or not.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::{io, mem};

use ::redis::RedisResult;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, timeout, timeout_at};

use super::Endpoint;
use super::budget::{Budget, Outcome};
use super::first_contact::LATE_TLS;
use super::timeouts::ConnectionTimeouts;
use crate::master::Fault;
use crate::runtime::mutex::lock;
use crate::settings::timing::LONGEST_DIAL;

/// Dropping a dial charges its `outcome` to the server's budget.
pub(crate) struct Dial {
    pub(crate) endpoint: Endpoint,
    pub(crate) began: Instant,
    pub(crate) outcome: Outcome,
    /// Tells the dial's owner that callers should wait no longer, although the dial goes on.
    pub(crate) on_late: Box<dyn Fn(Fault) + Send + Sync>,
    pub(super) timeouts: ConnectionTimeouts,
    pub(super) budget: Arc<Mutex<Budget>>,
    pub(super) is_under_way: bool,
    /// This client has never logged in at the address, so the URL may be wrong.
    pub(super) is_first_contact: bool,
    /// TCP has connected, so the server may be working on the handshake.
    pub(super) is_accepted: Arc<AtomicBool>,
}

impl Dial {
    /// Runs one step of setting up the connection. At the connect timeout, the step fails only if
    /// TCP has not connected. Otherwise it goes on, as a new dial would repeat the server's work.
    pub(crate) async fn step<T>(
        &self,
        step: impl Future<Output = RedisResult<T>>,
    ) -> RedisResult<T> {
        let mut step = pin!(step);
        if let Ok(result) = timeout(self.timeouts.connect, &mut step).await {
            return result;
        }
        let uses_tls = self.endpoint.uses_tls();
        // A TLS dial has its own thread, so on loopback the runtime can report the TCP connection
        // before the dial first waits. `watch_tcp` misses that.
        let has_tcp = self.is_accepted.load(Relaxed) || (uses_tls && self.endpoint.is_loopback());
        let may_lack_tls = has_tcp && self.is_first_contact && uses_tls;
        let message = self
            .timeouts
            .describe_late_step(may_lack_tls.then_some(LATE_TLS));
        if has_tcp {
            (self.on_late)(Fault::unreachable(&*message));
            if let Ok(result) = timeout_at(self.began + LONGEST_DIAL, step).await {
                lock(&self.budget).answered_late_at = result.is_ok().then(Instant::now);
                return result;
            }
        }
        Err(io::Error::other(message).into())
    }

    /// Stops counting this dial as under way, so that other dials need not wait for it.
    pub(crate) fn end(&mut self) {
        if mem::take(&mut self.is_under_way) {
            lock(&self.budget).end(self.began, self.outcome != Outcome::Free);
        }
    }

    /// Records that the connection has served its purpose, which ends the backoff.
    pub(crate) fn succeed(mut self) {
        self.outcome = Outcome::Useful;
    }

    /// Ends a dial that has its own limit on frequency, and leaves the backoff as it is. A backoff
    /// that such dials had lengthened would delay the next reconnect.
    pub(crate) fn end_without_charge(mut self) {
        self.end();
        self.outcome = Outcome::Free;
    }
}

impl Drop for Dial {
    fn drop(&mut self) {
        self.end();
        lock(&self.budget).charge(Instant::now(), self.began, self.outcome);
    }
}

/// Runs `opening`, and sets `is_accepted` when TCP has connected.
///
/// The redis crate does TCP, TLS and the login in one future, and does not report its progress. But
/// that future first waits for TCP, so its first wake-up shows that the peer has reacted.
/// `FuturesUnordered` polls a future again only after such a wake-up.
pub(super) async fn watch_tcp<T>(
    is_accepted: Arc<AtomicBool>,
    opening: impl Future<Output = T>,
) -> T {
    let mut opening = pin!(opening);
    let mut was_polled = false;
    let watched = poll_fn(|context| {
        is_accepted.store(mem::replace(&mut was_polled, true), Relaxed);
        opening.as_mut().poll(context)
    });
    FuturesUnordered::from_iter([watched])
        .select_next_some()
        .await
}
