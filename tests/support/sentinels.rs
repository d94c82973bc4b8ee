//! A primary with replicas, and three sentinels that promote one of them when the primary fails.

use redis::cmd;

use super::inspect;
use super::program::Program;
use super::server::Server;
use super::wait::eventually;

/// What the sentinels call the group.
pub const GROUP: &str = "mymaster";

pub const NEEDS_REPLICA: &[&str] = &[
    "--min-replicas-to-write",
    "1",
    "--min-replicas-max-lag",
    "3",
];

pub struct Group {
    /// The first one was the primary at the beginning.
    pub servers: Vec<Server>,
    pub sentinels: Vec<Server>,
}

impl Group {
    /// Starts all of them, with the settings that the operations guide names, and sentinels that
    /// are quick to act.
    pub async fn start() -> Self {
        let group = Self::start_with(NEEDS_REPLICA).await;
        group
            .set("down-after-milliseconds 1000 failover-timeout 10000")
            .await;
        group
    }

    /// A primary and two replicas get these arguments, and the sentinels keep their defaults.
    pub async fn start_with(settings: &[&str]) -> Self {
        Self::start_as(&Program::redis(), 2, settings).await
    }

    /// The same with so many replicas, and another program for servers and sentinels.
    pub async fn start_as(program: &Program, replicas: usize, settings: &[&str]) -> Self {
        let mut group = Self::without_sentinels(program, replicas, settings).await;
        let port = group.servers[0].addr().port();
        for _ in 0..3 {
            let sentinel = Server::start_as(program, &["--sentinel"]).await;
            let mut monitor = cmd("SENTINEL");
            monitor
                .arg("MONITOR")
                .arg(GROUP)
                .arg("127.0.0.1")
                .arg(port)
                .arg(2);
            inspect::ask::<()>(&sentinel.url(), &monitor).await;
            group.sentinels.push(sentinel);
        }
        group.until_known().await;
        group
    }

    /// Starts only the primary and its replicas.
    pub async fn without_sentinels(program: &Program, replicas: usize, settings: &[&str]) -> Self {
        let primary = Server::start_as(program, settings).await;
        let port = primary.addr().port().to_string();
        let mut servers = vec![primary];
        for _ in 0..replicas {
            let replica = ["--replicaof", "127.0.0.1", &port];
            servers.push(Server::start_as(program, &[settings, &replica].concat()).await);
        }
        let group = Self {
            servers,
            sentinels: Vec::new(),
        };
        group.until_replicated().await;
        group
    }

    /// Changes the group's options on all sentinels.
    pub async fn set(&self, options: &str) {
        for sentinel in &self.sentinels {
            sentinel
                .run(&format!("SENTINEL SET {GROUP} {options}"))
                .await;
        }
    }

    /// The URLs of the sentinels.
    pub fn sentinel_urls(&self) -> Vec<String> {
        self.sentinels.iter().map(Server::url).collect()
    }

    /// Which of the servers the first sentinel takes for the primary.
    pub async fn primary(&self) -> usize {
        let mut ask = cmd("SENTINEL");
        ask.arg("GET-MASTER-ADDR-BY-NAME").arg(GROUP);
        let (_, port): (String, u16) = inspect::ask(&self.sentinels[0].url(), &ask).await;
        let is_there = |server: &Server| server.addr().port() == port;
        self.servers
            .iter()
            .position(is_there)
            .expect("one of the group")
    }

    /// Waits until another server than this is the primary.
    pub async fn until_promoted(&self, former: usize) -> usize {
        eventually("another server is the primary", async || {
            self.primary().await != former
        })
        .await;
        self.primary().await
    }

    /// Waits until the primary has all its replicas.
    pub async fn until_replicated(&self) {
        eventually("the replicas are there", async || {
            let mut good = 0;
            for server in &self.servers {
                let info = answer::<String>(server, cmd("INFO").arg("replication")).await;
                good = good.max(info.unwrap_or_default().matches("state=online").count());
            }
            good == self.servers.len() - 1
        })
        .await;
    }

    /// Waits until the sentinels know one another and the replicas.
    pub async fn until_known(&self) {
        let counts = format!("slaves={},sentinels=3", self.servers.len() - 1);
        eventually("the sentinels know all", async || {
            for sentinel in &self.sentinels {
                let status = inspect::info(&sentinel.url(), "sentinel", "master0").await;
                let status = status.unwrap_or_default();
                if !status.contains("status=ok") || !status.contains(&counts) {
                    return false;
                }
            }
            true
        })
        .await;
    }
}

/// What a server answers. The sentinels close all its connections when they make it a replica.
pub async fn answer<T: redis::FromRedisValue>(server: &Server, command: &redis::Cmd) -> Option<T> {
    let mut connection = inspect::connect(&server.client()).await.ok()?;
    command.query_async(&mut connection).await.ok()
}

/// A sentinel that names the server at this port as the primary, and waits too long to ever replace
/// it.
pub async fn watching(port: u16, args: &[&str]) -> Server {
    let sentinel = Server::start_with(&[args, &["--sentinel"]].concat()).await;
    for command in [
        format!("SENTINEL MONITOR {GROUP} 127.0.0.1 {port} 1"),
        format!("SENTINEL SET {GROUP} down-after-milliseconds 3600000"),
    ] {
        sentinel.run(&command).await;
    }
    sentinel
}
