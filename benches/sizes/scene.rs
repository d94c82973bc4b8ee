//! New masters and clients for one play of a script, and the measurement of its steps.

use std::env;
use std::fmt::Debug;
use std::time::{Duration, Instant};

use futures::future::LocalBoxFuture;
use redquorum::{Redlock, blocking};
use redquorum_benches::program::info;
use redquorum_benches::support::fleet::Fleet;
use redquorum_benches::support::proxy::{Flow, Proxy};
use redquorum_benches::support::{self, client};
use stats_alloc::INSTRUMENTED_SYSTEM;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use crate::log;

/// What the relay adds to each round trip.
pub const DELAY: Duration = Duration::from_millis(40);

/// Outlasts every script, so that no extension falls into a step.
pub const TTL: Duration = Duration::from_secs(120);

/// With the variable `HOSTED`, the masters may evict keys, so locks get copies in the ledger.
const HOSTED: &[&str] = &["--maxmemory", "2gb", "--maxmemory-policy", "volatile-lru"];

pub type Script = fn(&mut Scene) -> LocalBoxFuture<'_, ()>;

#[derive(Clone, Copy, Debug)]
pub enum Interface {
    Async,
    Blocking,
    Command,
}

/// The relay and the log both cost time and memory, so each has a pass of its own.
#[derive(Clone, Copy, PartialEq)]
pub enum Pass {
    Direct,
    Delayed,
    Logged,
}

/// One measured part of a script.
pub struct Step {
    pub name: String,
    /// The round trips that the protocol needs for it.
    pub needs: usize,
    /// An error if the step had another result than the script expects.
    pub outcome: Result<(), String>,
    pub time: Duration,
    /// On one master, with those that scripts call.
    pub commands: f64,
    /// In bytes: all that the library has allocated, or the peak of the command's resident memory.
    pub memory: f64,
    /// In bytes.
    pub log: f64,
}

pub struct Scene {
    pub size: usize,
    pub pass: Pass,
    /// Where the measured client or command finds the masters.
    pub urls: Vec<String>,
    /// A client without a relay, which sets the scene.
    pub rival: Redlock,
    /// The measured client, if the script has asked for one.
    client: Option<Redlock>,
    interface: Interface,
    fleet: Fleet,
    pub steps: Vec<Step>,
}

pub async fn play(script: Script, interface: Interface, size: usize, pass: Pass) -> Vec<Step> {
    let arguments = env::var_os("HOSTED").map_or(&[][..], |_| HOSTED);
    let fleet = Fleet::start_with(3, arguments).await;
    let relays = fleet.proxies().await;
    for relay in &relays {
        relay.replies(Flow::Delay(DELAY));
    }
    let urls = match pass {
        Pass::Delayed => relays.iter().map(Proxy::url).collect(),
        Pass::Direct | Pass::Logged => fleet.urls(),
    };
    log::set_on(pass == Pass::Logged);
    let playing = async move || {
        let mut scene = Scene {
            size,
            pass,
            urls,
            rival: connect(&fleet.urls()).await,
            client: None,
            interface,
            fleet,
            steps: Vec::new(),
        };
        script(&mut scene).await;
        scene.settle().await;
        scene.steps
    };
    let played = spawn_blocking(move || match interface {
        Interface::Async | Interface::Command => Handle::current().block_on(playing()),
        Interface::Blocking => blocking::block_on(playing()),
    });
    played.await.expect("the script ends")
}

impl Scene {
    /// Connects the client whose calls are measured.
    pub async fn client(&mut self) -> Redlock {
        let client = connect(&self.urls).await;
        self.client.insert(client).clone()
    }

    /// As many names as the scene's size, in the order of their keys.
    pub fn names(&self) -> Vec<String> {
        Vec::from_iter((0..self.size).map(|number| format!("order:{number:06}")))
    }

    /// Measures a call that must succeed. Its time ends when it returns, and its other costs when
    /// the work that it has left to the background is done.
    pub async fn step<T, E: Debug>(
        &mut self,
        name: &str,
        needs: usize,
        call: impl IntoFuture<Output = Result<T, E>>,
    ) -> Option<T> {
        self.settle().await;
        let commands = self.commands().await;
        let (memory, log) = (allocated(), log::bytes());
        let start = Instant::now();
        let result = call.await;
        let time = start.elapsed();
        self.settle().await;
        let outcome = result.as_ref().map(drop);
        let step = Step {
            name: format!("{:?} {name}, {}", self.interface, self.size),
            needs,
            outcome: outcome.map_err(|error| format!("{error:?}").chars().take(200).collect()),
            time,
            memory: allocated() - memory,
            log: log::bytes() - log,
            // The count includes the `INFO` that read the first number.
            commands: self.commands().await - commands - 1.0,
        };
        self.steps.push(step);
        result.ok()
    }

    async fn settle(&self) {
        for redlock in self.client.iter().chain([&self.rival]) {
            redlock.settled().await;
        }
    }

    async fn commands(&self) -> f64 {
        info(&self.fleet[0], "stats", "total_commands_processed").await
    }
}

async fn connect(urls: &[String]) -> Redlock {
    client::connect(support::builder().masters(urls).ttl(TTL)).await
}

fn allocated() -> f64 {
    INSTRUMENTED_SYSTEM.stats().bytes_allocated as f64
}
