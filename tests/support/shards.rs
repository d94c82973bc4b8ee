//! A Redis Cluster.

use std::process::Command;

use redis::cmd;

use super::inspect;
use super::server::Server;
use super::wait::eventually;

pub const DEFAULTS: &[&str] = &["--cluster-enabled", "yes"];

const SETTINGS: &[&str] = &[
    "--cluster-enabled",
    "yes",
    "--cluster-node-timeout",
    "2000",
    "--cluster-require-full-coverage",
    "no",
    "--repl-ping-replica-period",
    "1",
];

pub struct Shards {
    /// The masters first, then a replica of each, if there are any.
    pub nodes: Vec<Server>,
}

impl Shards {
    /// Starts a cluster of so many masters, each with so many replicas.
    pub async fn start(masters: usize, replicas: usize) -> Self {
        Self::start_with(masters, replicas, SETTINGS).await
    }

    /// The same with other arguments for the nodes, such as [`DEFAULTS`].
    pub async fn start_with(masters: usize, replicas: usize, settings: &[&str]) -> Self {
        let mut nodes = Vec::new();
        for _ in 0..masters * (1 + replicas) {
            nodes.push(Server::start_with(settings).await);
        }
        let shards = Self { nodes };
        match masters {
            // The tool makes none of fewer than three.
            1 => {
                let mut slots = cmd("CLUSTER");
                slots.arg("ADDSLOTS").arg(Vec::from_iter(0..16_384));
                inspect::ask::<()>(&shards.nodes[0].url(), &slots).await;
            }
            _ => {
                let nodes: Vec<_> = shards
                    .nodes
                    .iter()
                    .map(|node| node.addr().to_string())
                    .collect();
                manage(&format!(
                    "create {} --cluster-replicas {replicas}",
                    nodes.join(" ")
                ));
            }
        }
        shards.until_up().await;
        shards.until_replicas_known(masters * replicas).await;
        shards
    }

    /// A primary denies its vote in a failover to a node that it does not yet know as a replica.
    async fn until_replicas_known(&self, count: usize) {
        for node in &self.nodes {
            eventually("the node knows all replicas", async || {
                let known: String = node.ask("CLUSTER NODES").await;
                known.matches("slave").count() == count
            })
            .await;
        }
    }

    async fn until_up(&self) {
        eventually("the cluster is there", async || {
            let mut is_up = true;
            for node in &self.nodes {
                let mut slots = cmd("CLUSTER");
                let info: String = inspect::ask(&node.url(), slots.arg("INFO")).await;
                is_up &= info.contains("cluster_state:ok");
                is_up &= info.contains(&format!("cluster_known_nodes:{}", self.nodes.len()));
            }
            is_up
        })
        .await;
    }

    /// Adds a shard and rebalances, as an operator would.
    pub async fn grow(&mut self) {
        let node = Server::start_with(SETTINGS).await;
        let first = self.nodes[0].addr();
        manage(&format!("add-node {} {first}", node.addr()));
        self.nodes.push(node);
        self.until_up().await;
        self.rebalance("--cluster-use-empty-masters").await;
    }

    /// Starts a replica of this primary.
    pub async fn add_replica(&self, primary: &Server) -> Server {
        let replica = Server::start_with(SETTINGS).await;
        let id: String = primary.ask("CLUSTER MYID").await;
        replica
            .run(&format!("CLUSTER MEET 127.0.0.1 {}", primary.addr().port()))
            .await;
        eventually("it knows the primary", async || {
            replica.ask::<String>("CLUSTER NODES").await.contains(&id)
        })
        .await;
        replica.run(&format!("CLUSTER REPLICATE {id}")).await;
        replica
    }

    /// Empties the last shard and removes it.
    pub async fn shrink(&mut self) {
        let node = self.nodes.pop().expect("a node");
        let id: String = node.ask("CLUSTER MYID").await;
        node.run("CONFIG SET cluster-allow-replica-migration no")
            .await;
        self.rebalance(&format!("--cluster-weight {id}=0")).await;
        manage(&format!("del-node {} {id}", self.nodes[0].addr()));
    }

    /// Runs `redis-cli --cluster rebalance` with these options.
    pub async fn rebalance(&self, options: &str) {
        let first = self.nodes[0].addr();
        eventually("the nodes agree", async || {
            redis_cli(&format!("check {first}")).status.success()
        })
        .await;
        let line = format!("rebalance {first} {options}");
        let rebalanced = tokio::task::spawn_blocking(move || manage(&line));
        rebalanced.await.expect("the slots have moved");
    }

    /// The replica of this primary, once the primary lists it.
    pub async fn replica_of(&self, primary: &Server) -> &Server {
        let port = primary.addr().port().to_string();
        for node in &self.nodes {
            if inspect::info(&node.url(), "replication", "master_port")
                .await
                .as_ref()
                == Some(&port)
            {
                let id: String = node.ask("CLUSTER MYID").await;
                eventually("the replica is listed", async || {
                    format!("{:?}", primary.ask::<redis::Value>("CLUSTER SLOTS").await)
                        .contains(&id)
                })
                .await;
                return node;
            }
        }
        panic!("{} has no replica", primary.addr());
    }

    /// The URLs of the nodes.
    pub fn urls(&self) -> Vec<String> {
        self.nodes.iter().map(Server::url).collect()
    }
}

fn redis_cli(line: &str) -> std::process::Output {
    let mut tool = Command::new("redis-cli");
    tool.arg("--cluster")
        .args(line.split(' '))
        .arg("--cluster-yes");
    tool.output().expect("redis-cli is there")
}

fn manage(line: &str) {
    let output = redis_cli(line);
    assert!(output.status.success(), "{line}: {output:?}");
}
