//! One sentinel or cluster node, and the task that queries it over a reused connection.

use std::sync::{Arc, Mutex};

use ::redis::{Cmd, RedisResult, Value, cmd};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::peers::Peers;
use super::{Dial, Dialer, Endpoint, Priority};
use crate::core::Moment;
use crate::master::redis::wire::connection::Connection;
use crate::master::redis::wire::faults;
use crate::master::redis::wire::protocol::{describe, is_server_reply};
use crate::master::redis::wire::server_error::ServerError;
use crate::master::redis::wire::substitutes::Substitutes;
use crate::master::{Diagnosis, Fault};
use crate::runtime::background;
use crate::runtime::clock::Clock;
use crate::runtime::mutex::lock;
use crate::settings::timing::{
    CONFIRM_INTERVAL, DISCOVERY_IDLE, DISCOVERY_SHARED_FOR, LONGEST_DIAL,
};

/// The query that is sent to each sentinel or cluster node of one group.
#[derive(Clone)]
pub(super) enum DiscoveryQuery {
    Primary {
        group: String,
    },
    /// A node that is cut off from its cluster still lists its old slots. Only `probe`, a command
    /// with a key, reveals that the node is cut off.
    Slots {
        probe: Cmd,
    },
}

#[derive(Clone)]
pub(super) struct Response {
    pub(super) value: Arc<Value>,
    /// When the query was sent. The response is at least this recent.
    pub(super) asked: Moment,
    /// Set if the node reports that its cluster is down.
    pub(super) cluster_down: Option<Fault>,
    /// A sentinel's peers, if its ACL lets the client list them.
    pub(super) peers: Option<Arc<Peers>>,
}

/// Where the response goes, and whether a held lock or the primary's vote depends on the response.
type Request = (oneshot::Sender<Result<Response, Diagnosis>>, bool);

type LatestResponse = Arc<Mutex<Option<Result<Response, Diagnosis>>>>;

/// A handle to the task that queries one sentinel or cluster node. The task ends with the handle.
pub(super) struct Node {
    pub(super) endpoint: Endpoint,
    task: Option<mpsc::UnboundedSender<Request>>,
    latest: LatestResponse,
}

impl Node {
    pub(super) fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            task: None,
            latest: Arc::default(),
        }
    }

    /// The node's response to the latest query, even if other nodes had decided the lookup by then.
    pub(super) fn latest(&self) -> Option<Response> {
        lock(&self.latest).clone()?.ok()
    }

    pub(super) fn awaits_first_result(&self) -> bool {
        lock(&self.latest).is_none()
    }

    /// Queries the node, and starts its task if needed. The task runs on the library's thread, so
    /// that all runtimes can share it.
    pub(super) fn ask(
        &mut self,
        dialer: &Arc<Dialer>,
        clock: Clock,
        query: &DiscoveryQuery,
        is_needed: bool,
    ) -> impl Future<Output = Result<Response, Diagnosis>> + use<> {
        self.task.take_if(|task| task.is_closed());
        let task = self.task.get_or_insert_with(|| {
            let (task, requests) = mpsc::unbounded_channel();
            let worker = QueryWorker {
                endpoint: self.endpoint.clone(),
                dialer: dialer.clone(),
                clock,
                query: query.clone(),
                connection: None,
                dialled_at: Instant::now(),
                pending: FuturesUnordered::new(),
                latest: self.latest.clone(),
            };
            // With a simulated clock, stay on the caller's runtime, which owns that clock.
            matches!(clock, Clock::System)
                .then(background::runtime)
                .flatten()
                .unwrap_or_else(Handle::current)
                .spawn(worker.run(requests));
            task
        });
        let (respond, response) = oneshot::channel();
        // If the task has ended, awaiting the response fails.
        let _ = task.send((respond, is_needed));
        async {
            response
                .await
                .unwrap_or_else(|_| Err(Fault::unreachable("a panic ended the query").into()))
        }
    }
}

/// A connection, and its dial until the first query on the connection has been answered.
type NodeConnection = (Connection, Option<Dial>);

struct QueryWorker {
    endpoint: Endpoint,
    dialer: Arc<Dialer>,
    clock: Clock,
    query: DiscoveryQuery,
    connection: Option<NodeConnection>,
    dialled_at: Instant,
    /// The dials that are under way, and any silent connection. The first to answer is used.
    pending: FuturesUnordered<BoxFuture<'static, Result<NodeConnection, Diagnosis>>>,
    latest: LatestResponse,
}

impl QueryWorker {
    async fn run(mut self, mut requests: mpsc::UnboundedReceiver<Request>) {
        let mut last = None;
        loop {
            let request = tokio::select! {
                biased;
                Some(answered) = self.pending.next() => {
                    self.connection = self.connection.take().or(answered.ok());
                    continue;
                }
                request = timeout(DISCOVERY_IDLE, requests.recv()) => request,
            };
            match request {
                Err(_) => self.connection = None,
                Ok(None) => return,
                Ok(Some((respond, is_needed))) => {
                    last.take_if(|(_, at)| self.clock.now().since(*at) > DISCOVERY_SHARED_FOR);
                    let (response, _) = match &last {
                        Some(last) => last,
                        None => last.insert((self.ask(is_needed).await, self.clock.now())),
                    };
                    *lock(&self.latest) = Some(response.clone());
                    // The receiver is gone if other nodes have decided the lookup already.
                    let _ = respond.send(response.clone());
                }
            }
        }
    }

    async fn ask(&mut self, is_needed: bool) -> Result<Response, Diagnosis> {
        loop {
            let (connection, dial) = match self.connection.take() {
                Some(connection) => connection,
                None => self.connect(is_needed).await?,
            };
            let asking = self.query.send(&connection, self.clock.now());
            let Ok(response) = timeout(self.dialer.timeouts.connect, asking).await else {
                let late = self.timeout_fault();
                self.pending.push(Box::pin(async move {
                    let answer = timeout(LONGEST_DIAL, connection.ask(cmd("PING"))).await;
                    answer.map(|_| (connection, None)).map_err(|_| late)
                }));
                return Err(self.timeout_fault());
            };
            // Close the connection to a stranger, because the address may lead to the group's
            // sentinels too. The dial counts as wasted, so the next ones back off.
            let peers = response
                .as_ref()
                .ok()
                .and_then(|response| response.peers.as_deref());
            if let Some(fault) = peers.and_then(Peers::stranger_fault) {
                return Err(fault.into());
            }
            // The server may have closed a reused connection, or its token may have expired.
            let is_lost = matches!(&response, Err(error) if !is_server_reply(error) || faults::is_login_error(error));
            self.connection = (!is_lost).then_some((connection, None));
            match dial {
                None if is_lost => continue,
                Some(dial) if !is_lost => dial.succeed(),
                _ => {}
            }
            return response
                .map_err(|error| faults::setup_step_fault(&error, self.query.acl_rule()));
        }
    }

    /// Dials if the budget allows it, and otherwise fails with the last query's fault.
    async fn connect(&mut self, is_needed: bool) -> Result<NodeConnection, Diagnosis> {
        let last_fault = lock(&self.latest).clone().and_then(Result::err);
        // While an earlier dial may still succeed, dial half as often, as `link/liveness.rs` does.
        let intervals = if self.pending.is_empty() { 1 } else { 2 };
        let is_due = self.dialled_at.elapsed() >= CONFIRM_INTERVAL * intervals;
        let priority = match last_fault {
            None => Priority::Urgent,
            Some(_) if is_needed && is_due => Priority::Holder,
            Some(_) if self.pending.is_empty() => Priority::Reconnect,
            Some(_) => Priority::Trial,
        };
        let dial = self.dialer.begin(&self.endpoint, priority);
        let mut dial = dial.ok_or_else(|| last_fault.unwrap_or_else(|| self.timeout_fault()))?;
        self.dialled_at = dial.began;
        let (report, mut late) = mpsc::unbounded_channel();
        dial.on_late = Box::new(move |fault| drop(report.send(fault)));
        let dialer = self.dialer.clone();
        self.pending.push(Box::pin(async move {
            let mut dialled = dialer.open(dial).await?;
            dialled.dial.end();
            Ok((dialled.connection, Some(dialled.dial)))
        }));
        tokio::select! {
            biased;
            answered = self.pending.select_next_some() => answered,
            Some(fault) = late.recv() => Err(fault.into()),
        }
    }

    fn timeout_fault(&self) -> Diagnosis {
        Fault::unreachable(self.dialer.timeouts.describe_late_step(None)).into()
    }
}

impl DiscoveryQuery {
    /// The ACL rule that the query needs.
    fn acl_rule(&self) -> &'static str {
        match self {
            DiscoveryQuery::Primary { .. } => "+sentinel|get-master-addr-by-name",
            DiscoveryQuery::Slots { .. } => "+cluster|slots",
        }
    }

    async fn send(&self, connection: &Connection, asked: Moment) -> RedisResult<Response> {
        let (value, cluster_down, peers) = match self {
            DiscoveryQuery::Primary { group } => {
                let about = |what: &str| cmd("SENTINEL").arg(what).arg(group).take();
                // Ask for the primary last, so that this reply is at least as recent as the lists
                // which show that the sentinel is in contact with its group.
                let (sentinels, replicas, primary) = tokio::try_join!(
                    biased;
                    connection.ask_optional(about("SENTINELS")),
                    connection.ask_optional(about("REPLICAS")),
                    connection.ask(about("GET-MASTER-ADDR-BY-NAME")),
                )?;
                let mut peers = sentinels
                    .zip(replicas)
                    .and_then(|(sentinels, replicas)| Peers::parse(&sentinels, &replicas));
                // Send `SENTINEL MASTER` only if needed, because an ACL logs each refusal.
                if let Some(peers) = peers.as_mut().filter(|peers| peers.needs_group_details()) {
                    peers.add_group_details(
                        connection.ask_optional(about("MASTER")).await?.as_ref(),
                    );
                }
                (primary, None, peers)
            }
            DiscoveryQuery::Slots { probe } => {
                let slots = connection.ask(cmd("CLUSTER").arg("SLOTS").take());
                let (slots, mut probed) = tokio::join!(slots, connection.ask(probe.clone()));
                if ServerError::of_answer(&probed) == Some(ServerError::UnknownCommand) {
                    let mut hardened = connection.clone();
                    hardened.substitutes = Substitutes::UNLINK;
                    probed = hardened.ask(probe.clone()).await;
                }
                let cluster_down = probed
                    .err()
                    .filter(|error| ServerError::of(error) == Some(ServerError::ClusterDown));
                (
                    slots?,
                    cluster_down.and_then(|error| faults::unusable_fault(&describe(&error))),
                    None,
                )
            }
        };
        Ok(Response {
            value: Arc::new(value),
            asked,
            cluster_down,
            peers: peers.map(Arc::new),
        })
    }
}
