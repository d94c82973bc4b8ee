//! How a fleet of clients recovers from a fault of its TLS server (P5), beside a bystander that
//! sends `GET`. Each client is a `Redlock` with default settings and two connections. Together they
//! make 300 requests a second, whatever the replies, and each tenth client also holds a lock.
//!
//! `make bench-recovery`. One row, once: `make bench-recovery ARGS="reset --turns 1"`
//!
//! Recovery counts as complete when the last failed or slow (over 250 ms) request has ended.

use std::future::pending;
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use redquorum::Redlock;
use redquorum_benches::Counts::{Less, Worst};
use redquorum_benches::support::authority::Authority;
use redquorum_benches::support::inspect::info_field;
use redquorum_benches::support::server::Server;
use redquorum_benches::{Bar, Reading, Subject, program, take_turns};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

const REQUESTS_PER_SECOND: u32 = 300;

/// A call that takes longer shows that the fleet has not recovered.
const PROMPT: Duration = Duration::from_millis(250);

/// How long a replica is away. Nearly all clients notice that, and check the address.
const REPLICA_OUTAGE: Duration = Duration::from_secs(12);

/// A fleet that has settled makes no dial in this last part of a turn.
const LAST_PART: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    ShortStalls,
    Stall,
    Reset,
    ReplicaRestart,
    ReplicaStalls,
    /// A stall, long after the replica has left for good.
    StallWithoutReplica,
}

#[tokio::main]
async fn main() -> ExitCode {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    setrlimit(Resource::Nofile, files).expect("more open files");
    let rows = [
        (
            "short-stalls",
            "200 clients, RSA 4096: five stalls of 0.3 s",
        ),
        ("stall", "the same: a stall of 2 s"),
        ("reset", "the same: all connections are reset"),
        ("replica-restart", "the same: a replica is down for 12 s"),
        (
            "replica-stalls",
            "the same: a replica stalls five times for 12 s",
        ),
        ("stall-500", "500 clients, RSA 2048: a stall of 2 s"),
        ("reset-500", "the same: all connections are reset"),
        (
            "replica-restart-500",
            "the same: a replica is down for 12 s",
        ),
        (
            "replica-gone-500",
            "the same: a stall of 2 s, after a replica has left for good",
        ),
        ("stall-1000", "1 000 clients, RSA 2048: a stall of 2 s"),
        ("reset-1000", "the same: all connections are reset"),
    ];
    program::run("recovery", &rows, ["3", "25"], async |row, options| {
        let (fault, clients, key) = match row {
            "short-stalls" => (Fault::ShortStalls, 200, "rsa:4096"),
            "stall" => (Fault::Stall, 200, "rsa:4096"),
            "reset" => (Fault::Reset, 200, "rsa:4096"),
            "replica-restart" => (Fault::ReplicaRestart, 200, "rsa:4096"),
            "replica-stalls" => (Fault::ReplicaStalls, 200, "rsa:4096"),
            "replica-restart-500" => (Fault::ReplicaRestart, 500, "rsa:2048"),
            "replica-gone-500" => (Fault::StallWithoutReplica, 500, "rsa:2048"),
            "stall-500" => (Fault::Stall, 500, "rsa:2048"),
            "reset-500" => (Fault::Reset, 500, "rsa:2048"),
            "stall-1000" => (Fault::Stall, 1_000, "rsa:2048"),
            _ => (Fault::Reset, 1_000, "rsa:2048"),
        };
        let authority = Authority::with_keys(&[key]);
        let turn = async |_| measure(fault, clients, &authority, options.length()).await;
        take_turns(&[Subject::Redquorum], options, turn).await
    })
    .await
}

async fn measure(
    fault: Fault,
    count: usize,
    authority: &Authority,
    length: Duration,
) -> Vec<Reading> {
    let mut server = Server::start().await;
    let url = authority
        .serve(&server, "here", &["tls-auth-clients", "no"])
        .await;
    let mut replica = None;
    if matches!(
        fault,
        Fault::ReplicaRestart | Fault::ReplicaStalls | Fault::StallWithoutReplica
    ) {
        replica.insert(Server::start().await).follow(&server).await;
    }
    let config = redis::AsyncConnectionConfig::new().set_response_timeout(None);
    let bystander = server
        .client()
        .get_multiplexed_async_connection_with_config(&config)
        .await;
    let bystander = bystander.expect("the server answers");

    let cpu_before = cpu_seconds(&bystander).await;
    let builder = Redlock::builder()
        .masters([url])
        .tls_ca_file(authority.certificate("authority"));
    let mut clients = Vec::new();
    for _ in 0..count {
        clients.push(builder.clone().connect().await.expect("the master votes"));
    }
    let connections = 2.0 * count as f64;
    let handshake = (cpu_seconds(&bystander).await - cpu_before) / connections;

    // The holders start one by one, so that the fault meets leases of every age.
    let mut holders = JoinSet::new();
    for (number, client) in clients.iter().enumerate().step_by(10) {
        holders.spawn(
            client
                .lock(format!("held:{number}"))
                .hold(|_| pending::<()>()),
        );
        sleep(Duration::from_secs(4) / (count as u32 / 10)).await;
    }
    let (locks, gets) = (Calls::default(), Calls::default());
    let mut load = JoinSet::new();
    load.spawn(locks.clone().make(REQUESTS_PER_SECOND, move |number| {
        let request = clients[number % count].lock(format!("order:{number}"));
        async { request.hold(|_| async {}).await.is_ok() }
    }));
    let connection = bystander.clone();
    load.spawn(gets.clone().make(20, move |_| {
        let mut connection = connection.clone();
        async move {
            redis::cmd("GET")
                .arg("cached")
                .exec_async(&mut connection)
                .await
                .is_ok()
        }
    }));
    sleep(Duration::from_secs(2)).await;

    if let Some(mut gone) = replica.take_if(|_| fault == Fault::StallWithoutReplica) {
        gone.kill();
        sleep(REPLICA_OUTAGE).await;
    }
    let dials_before = info(&bystander, "total_connections_received").await;
    let began = Instant::now();
    match &mut replica {
        Some(replica) => fail_replica(fault, replica, &server).await,
        None => fail_primary(fault, &mut server, &bystander).await,
    }
    let ended = Instant::now();
    sleep(length.saturating_sub(LAST_PART)).await;
    let dials_so_far = info(&bystander, "total_connections_received").await;
    sleep(length.min(LAST_PART)).await;
    let last_dials = info(&bystander, "total_connections_received").await - dials_so_far;
    let [locks_well, gets_well] = [&locks, &gets].map(|calls| calls.well_after(ended));
    let slowest = gets.slowest_since(began);
    let lost = std::iter::from_fn(|| holders.try_join_next()).count();
    load.shutdown().await;
    holders.shutdown().await;
    let dials = info(&bystander, "total_connections_received").await - dials_before;

    // The largest fleet shows what happens beyond the size that the manual advises.
    let has_bars = count < 1_000;
    let is_harmless = !matches!(
        fault,
        Fault::Stall | Fault::Reset | Fault::StallWithoutReplica
    );
    let most_dials = match fault {
        Fault::ShortStalls => 0.0,
        Fault::Stall | Fault::Reset => 1.5,
        Fault::StallWithoutReplica => 2.0,
        Fault::ReplicaRestart => 1.0,
        Fault::ReplicaStalls => 5.0,
    };
    let worst = |name: &str, unit, value: f64, bar: Option<f64>| {
        Reading::new(name, Worst(unit), Ok(value)).bar(bar.filter(|_| has_bars).map(Bar::Value))
    };
    vec![
        Reading::new("a connection's CPU time", Less("ms"), Ok(handshake * 1e3)),
        worst("locks are well after", "s", locks_well, Some(10.0)),
        worst("GET is well after", "s", gets_well, Some(10.0)),
        worst("the slowest GET", "s", slowest.as_secs_f64(), None),
        worst("held locks lost", "locks", lost as f64, Some(0.0)),
        worst(
            "failed requests",
            "requests",
            locks.failures(),
            is_harmless.then_some(0.0),
        ),
        worst(
            "for each connection",
            "dials",
            dials / connections,
            Some(most_dials),
        ),
        worst(
            "in the last 10 s",
            "dials",
            last_dials,
            (fault == Fault::StallWithoutReplica).then_some(0.0),
        ),
    ]
}

async fn fail_replica(fault: Fault, replica: &mut Server, primary: &Server) {
    if fault == Fault::ReplicaRestart {
        replica.kill();
        sleep(REPLICA_OUTAGE).await;
        replica.restart().await;
        return replica.follow(primary).await;
    }
    for _ in 0..5 {
        replica.stop();
        sleep(REPLICA_OUTAGE).await;
        replica.cont();
        // Each client sees the replica again.
        sleep(REPLICA_OUTAGE / 2).await;
    }
}

async fn fail_primary(fault: Fault, server: &mut Server, bystander: &MultiplexedConnection) {
    let stalls: &[u64] = match fault {
        Fault::ShortStalls => &[300; 5],
        Fault::Stall | Fault::StallWithoutReplica => &[2_000],
        Fault::ReplicaRestart | Fault::ReplicaStalls => {
            unreachable!("it is a fault of the replica")
        }
        Fault::Reset => {
            // The clients have subscribed to their wake-ups, and the bystander has not.
            let kill = redis::cmd("CLIENT").arg(&["KILL", "TYPE", "pubsub"]).take();
            return kill
                .exec_async(&mut bystander.clone())
                .await
                .expect("the server answers");
        }
    };
    for millis in stalls {
        sleep(Duration::from_secs(1)).await;
        server.stop();
        sleep(Duration::from_millis(*millis)).await;
        server.cont();
    }
}

async fn info(connection: &MultiplexedConnection, field: &str) -> f64 {
    let text = redis::cmd("INFO")
        .query_async::<String>(&mut connection.clone())
        .await;
    let value = info_field(&text.expect("the server answers"), field);
    value.and_then(|value| value.parse().ok()).expect(field)
}

async fn cpu_seconds(connection: &MultiplexedConnection) -> f64 {
    info(connection, "used_cpu_user").await + info(connection, "used_cpu_sys").await
}

#[derive(Clone, Default)]
struct Calls(Arc<Mutex<Vec<Call>>>);

struct Call {
    began: Instant,
    ended: Option<Instant>,
    has_failed: bool,
}

impl Calls {
    /// Starts `rate` calls a second, for ever. Each returns whether it has succeeded.
    async fn make<F>(self, rate: u32, call: impl Fn(usize) -> F)
    where
        F: Future<Output = bool> + Send + 'static,
    {
        let mut running = JoinSet::new();
        let mut ticks = interval(Duration::from_secs(1) / rate);
        for number in 0.. {
            let began = ticks.tick().await.into();
            self.0.lock().unwrap().push(Call {
                began,
                ended: None,
                has_failed: false,
            });
            let (call, calls) = (call(number), self.clone());
            running.spawn(async move {
                let has_failed = !call.await;
                calls.0.lock().unwrap()[number] = Call {
                    began,
                    ended: Some(Instant::now()),
                    has_failed,
                };
            });
            while running.try_join_next().is_some() {}
        }
    }

    /// The seconds from `since` to the end of the last call that was slow or has failed.
    fn well_after(&self, since: Instant) -> f64 {
        let calls = self.0.lock().unwrap();
        let end = |call: &Call| call.ended.unwrap_or_else(Instant::now);
        let bad = calls
            .iter()
            .filter(|call| call.has_failed || end(call) - call.began > PROMPT);
        (bad.map(end).fold(since, Instant::max) - since).as_secs_f64()
    }

    fn slowest_since(&self, since: Instant) -> Duration {
        let calls = self.0.lock().unwrap();
        let took = |call: &Call| call.ended.unwrap_or_else(Instant::now) - call.began;
        let later = calls.iter().filter(|call| call.began >= since);
        later.map(took).max().unwrap_or_default()
    }

    fn failures(&self) -> f64 {
        self.0
            .lock()
            .unwrap()
            .iter()
            .filter(|call| call.has_failed)
            .count() as f64
    }
}
