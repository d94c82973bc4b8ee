//! One sentinel or cluster node, and the task that queries it over a reused connection.

use std::sync::{Arc, Mutex};

use ::redis::{Cmd, RedisResult, Value, cmd};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::peers::Peers;
use super::{Dialer, Endpoint};
use crate::core::Moment;
use crate::master::Fault;
use crate::master::redis::wire::connection::Connection;
use crate::master::redis::wire::protocol::{describe, is_server_reply};
use crate::master::redis::wire::refusal;
use crate::master::redis::wire::server_error::ServerError;
use crate::master::redis::wire::substitutes::Substitutes;
use crate::runtime::background;
use crate::runtime::clock::Clock;
use crate::runtime::mutex::lock;
use crate::settings::timing::{DISCOVERY_IDLE, DISCOVERY_SHARED_FOR};

/// What the nodes of one group are asked.
#[derive(Clone)]
pub(super) enum DiscoveryQuery {
    Primary {
        group: String,
    },
    /// A node that is cut off still lists its old slots. Only a command with a key, `probe`,
    /// reveals that.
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

type ResponseSender = oneshot::Sender<Result<Response, Fault>>;

/// The outcome of a node's latest query.
type LatestResponse = Arc<Mutex<Option<Result<Response, Fault>>>>;

/// A handle to the task that queries one sentinel or cluster node. Dropping it ends the task.
pub(super) struct Node {
    pub(super) endpoint: Endpoint,
    task: Option<mpsc::UnboundedSender<ResponseSender>>,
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

    /// Whether no query to this node has completed yet.
    pub(super) fn is_new(&self) -> bool {
        lock(&self.latest).is_none()
    }

    /// Queries the node, and starts its task if needed. The task runs on the library's thread, so
    /// that all runtimes can share it.
    pub(super) fn ask(
        &mut self,
        dialer: &Arc<Dialer>,
        clock: Clock,
        query: &DiscoveryQuery,
    ) -> impl Future<Output = Result<Response, Fault>> + use<> {
        self.task.take_if(|task| task.is_closed());
        let task = self.task.get_or_insert_with(|| {
            let (task, requests) = mpsc::unbounded_channel();
            let worker = QueryWorker {
                endpoint: self.endpoint.clone(),
                dialer: dialer.clone(),
                clock,
                query: query.clone(),
                connection: None,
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
        let _ = task.send(respond);
        async {
            response
                .await
                .unwrap_or_else(|_| Err(Fault::unreachable("a panic ended the query")))
        }
    }
}

struct QueryWorker {
    endpoint: Endpoint,
    dialer: Arc<Dialer>,
    clock: Clock,
    query: DiscoveryQuery,
    connection: Option<Connection>,
    latest: LatestResponse,
}

impl QueryWorker {
    async fn run(mut self, mut requests: mpsc::UnboundedReceiver<ResponseSender>) {
        let mut last = None;
        loop {
            match timeout(DISCOVERY_IDLE, requests.recv()).await {
                Err(_) => self.connection = None,
                Ok(None) => return,
                Ok(Some(respond)) => {
                    last.take_if(|(_, at)| self.clock.now().since(*at) > DISCOVERY_SHARED_FOR);
                    let (response, _) = match &last {
                        Some(last) => last,
                        None => last.insert((self.ask().await, self.clock.now())),
                    };
                    *lock(&self.latest) = Some(response.clone());
                    // The receiver is gone if other nodes have decided the lookup already.
                    let _ = respond.send(response.clone());
                }
            }
        }
    }

    async fn ask(&mut self) -> Result<Response, Fault> {
        loop {
            let (connection, is_new) = match self.connection.take() {
                Some(connection) => (connection, false),
                None => (self.dialer.open(&self.endpoint).await?.0, true),
            };
            let response = self
                .dialer
                .with_connect_timeout(self.query.send(&connection, self.clock.now()))
                .await;
            // The server may have closed a reused connection, or its token may have expired.
            let is_lost = matches!(&response, Err(error) if !is_server_reply(error) || refusal::is_login_error(error));
            self.connection = (!is_lost).then_some(connection);
            if is_new || !is_lost {
                return response
                    .map_err(|error| refusal::setup_step_fault(&error, self.query.acl_rule()));
            }
        }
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
                // Send `SENTINEL MASTER` only when it matters, because an ACL that refuses it logs
                // that.
                if let Some(peers) = peers.as_mut().filter(|peers| peers.may_hide_replicas()) {
                    peers.count_hidden_replicas(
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
                    cluster_down.and_then(|error| refusal::unusable_fault(&describe(&error))),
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
