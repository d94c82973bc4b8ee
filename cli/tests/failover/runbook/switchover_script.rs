//! `examples/sentinel-switchover.sh`: logins, unhealthy groups, signals, and many runs in a row.

use std::os::unix::fs::symlink;
use std::time::Instant;
use std::{env, fs};

use futures::future::join_all;
use redis::cmd;
use tempfile::{NamedTempFile, tempdir};
use tokio::process::Command;
use tokio::time::sleep;

use super::{ROOT, advised_group};
use crate::SECOND;
use crate::maintenance::Maintenance;
use crate::support::program::Program;
use crate::support::rng::random_share;
use crate::support::sentinels::{GROUP, Group, answer};
use crate::support::server::Server;
use crate::support::wait::{eventually, finished};
use crate::target::Target;

/// Starts the script with `spy/redis-cli` first on its path.
const LAUNCH: &str = r#"SCRIPT=$$ PATH=$PWD/cli/tests/failover/runbook/spy:$PATH \
    exec examples/sentinel-switchover.sh "$@""#;

#[derive(Debug)]
struct Run {
    status: Option<i32>,
    errors: String,
    /// The arguments of each call of `redis-cli`.
    calls: String,
    /// The last lines of each server and sentinel.
    logs: String,
}

impl Run {
    #[track_caller]
    fn assert_done(&self) {
        assert_eq!(
            self.status,
            Some(0),
            "{}{}{}",
            self.errors,
            self.calls,
            self.logs
        );
    }

    #[track_caller]
    fn assert_refused(&self, cause: &str) {
        assert_eq!(self.status, Some(1), "{}", self.errors);
        assert!(self.errors.contains(cause), "{}", self.errors);
        assert!(!self.calls.contains("FAILOVER"), "{}", self.calls);
    }
}

async fn run(group: &Group, environment: &[(&str, &str)]) -> Run {
    let calls = NamedTempFile::new().unwrap();
    let sentinel = group.sentinels[0].addr().to_string();
    // A shell's background job ignores SIGINT, and bash can't trap a signal that it was born ignoring.
    let mut script = Command::new("env");
    script
        .args(["--default-signal", "bash"])
        .args(["-c", LAUNCH, "launch", &sentinel, GROUP])
        .current_dir(ROOT)
        .env("CALLS", calls.path())
        .envs(environment.iter().copied())
        .process_group(0)
        .kill_on_drop(true);
    let output = finished(script.output()).await.unwrap();
    let servers = group.servers.iter().chain(&group.sentinels);
    Run {
        status: output.status.code(),
        errors: String::from_utf8(output.stderr).unwrap(),
        calls: fs::read_to_string(calls).unwrap(),
        logs: Vec::from_iter(servers.map(Server::log_tail)).join("\n\n"),
    }
}

/// Just before the pause, the primary takes a write that a replica applies so much later.
async fn run_with_lag(group: &Group, millis: u32) -> Run {
    let primary = group.primary().await;
    let port = |index: usize| group.servers[index % group.servers.len()].addr().port();
    let action = format!(
        "redis-cli -p {} CLIENT PAUSE {millis} WRITE; redis-cli -p {} INCR last-writes",
        port(primary + 1),
        port(primary),
    );
    run(group, &[("STEP", "CLIENT PAUSE"), ("ACTION", &action)]).await
}

async fn assert_ping_period_restored(server: &Server) {
    let (_, period): (String, u32) = server.ask("CONFIG GET repl-ping-replica-period").await;
    assert_eq!(period, 10);
}

async fn until_writable(group: &Group) {
    eventually("the primary accepts a write", async || {
        let primary = &group.servers[group.primary().await];
        answer::<u64>(primary, cmd("INCR").arg("writes"))
            .await
            .is_some()
    })
    .await;
}

/// The sentinels know of a replica or a peer a moment before they are connected to it.
async fn until_connected(group: &Group) {
    for list in ["REPLICAS", "SENTINELS"] {
        let query = format!("SENTINEL {list} {GROUP}");
        eventually("the sentinel is connected to all", async || {
            let entries: Vec<Vec<String>> = group.sentinels[0].ask(&query).await;
            !entries.concat().concat().contains("disconnected")
        })
        .await;
    }
}

async fn healthy_group() -> Group {
    let group = advised_group(&Program::redis(), 2).await;
    until_connected(&group).await;
    group
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_passwords_come_from_the_environment_and_are_in_no_argument() {
    let group = healthy_group().await;
    for server in &group.servers {
        server
            .run("ACL SETUSER admin on >secret1 ~* &* +@all")
            .await;
        server.run("CONFIG SET masteruser admin").await;
        server.run("CONFIG SET masterauth secret1").await;
    }
    group.set("auth-user admin auth-pass secret1").await;
    for sentinel in &group.sentinels {
        sentinel
            .run("SENTINEL CONFIG SET sentinel-pass secret2")
            .await;
    }
    until_connected(&group).await;
    for server in group.servers.iter().chain(&group.sentinels) {
        server.run("ACL SETUSER default >secret2").await;
    }
    let logins = [
        ("SENTINEL_PASSWORD", "secret2"),
        ("REDIS_USER", "admin"),
        ("REDIS_PASSWORD", "secret1"),
    ];
    run(&group, &logins[..1]).await.assert_refused("NOAUTH");
    run(&group, &logins[1..]).await.assert_refused("NOAUTH");
    let run = run(&group, &logins).await;
    run.assert_done();
    assert!(run.calls.contains("--user admin REPLICAOF"), "{run:?}");
    for text in [run.calls, run.errors] {
        assert!(!text.contains("secret"), "{text}");
    }
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_the_password_variable_of_valkey_is_ignored() {
    let group = healthy_group().await;
    for server in &group.servers {
        server.run("ACL SETUSER admin on >right ~* &* +@all").await;
    }
    let path = env::var("PATH").unwrap();
    let path = format!("{}:{path}", Program::valkey().directory().display());
    let environment = [
        ("PATH", &*path),
        ("VALKEYCLI_AUTH", "wrong"),
        ("REDIS_USER", "admin"),
        ("REDIS_PASSWORD", "right"),
    ];
    let run = run(&group, &environment).await;
    run.assert_done();
    assert!(!run.errors.contains("AUTH failed"), "{}", run.errors);
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_under_busybox_a_frozen_replica_is_given_up() {
    let path = env::var("PATH").unwrap();
    let mut programs = env::split_paths(&path).map(|directory| directory.join("busybox"));
    let busybox = programs.find(|program| program.exists());
    let busybox = busybox.expect("scripts/need busybox installs it");
    let tools = tempdir().unwrap();
    for tool in "awk grep paste sed sleep sort tail timeout tr wc".split(' ') {
        symlink(&busybox, tools.path().join(tool)).unwrap();
    }
    let path = format!("{}:{path}", tools.path().display());

    let mut group = healthy_group().await;
    let freeze = format!("kill -s STOP {}", group.servers[1].pid());
    let environment = [
        ("PATH", &*path),
        ("STEP", "CLIENT PAUSE"),
        ("ACTION", &freeze),
    ];
    run(&group, &environment).await.assert_refused("lags");
    group.servers[1].cont();
    assert_ping_period_restored(&group.servers[0]).await;
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_a_replica_that_the_sentinel_lists_twice_can_be_promoted() {
    let group = Group::start_as(&Program::redis(), 1, &[]).await;
    let port = group.servers[0].addr().port();
    for command in [
        "CONFIG SET resolve-hostnames yes",
        "CONFIG SET announce-hostnames yes",
        &format!("REMOVE {GROUP}"),
        // A second name for 127.0.0.1 that, unlike localhost, never resolves to ::1.
        &format!("MONITOR {GROUP} 127.1 {port} 2"),
    ] {
        for sentinel in &group.sentinels {
            sentinel.run(&format!("SENTINEL {command}")).await;
        }
    }
    group.until_known().await;
    until_connected(&group).await;
    run(&group, &[]).await.assert_done();

    eventually("the old primary is listed twice", async || {
        let status: String = group.sentinels[0].ask("INFO sentinel").await;
        status.contains("slaves=2")
    })
    .await;
    until_connected(&group).await;
    run(&group, &[]).await.assert_done();
    assert_eq!(group.primary().await, 0);
    until_writable(&group).await;
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_an_unhealthy_group_is_refused() {
    async fn refuses(harm: impl AsyncFnOnce(&mut Group)) {
        let mut group = healthy_group().await;
        harm(&mut group).await;
        let run = run(&group, &[]).await;
        run.assert_refused("nothing was changed");
        assert!(!run.calls.contains("PAUSE"), "{run:?}");
    }
    let failover = format!("SENTINEL FAILOVER {GROUP}");
    tokio::join!(
        refuses(async |group| group.servers[0].stop()),
        refuses(async |group| group.servers[1].stop()),
        refuses(async |group| group.servers[1].kill()),
        refuses(async |group| group.servers[1].run("REPLICAOF NO ONE").await),
        refuses(async |group| group.sentinels[1].kill()),
        refuses(async |group| group.set("quorum 4").await),
        refuses(async |group| group.sentinels[0].run(&failover).await),
    );
}

/// With their default settings, the sentinels flag none of this.
#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_a_group_that_only_looks_healthy_is_refused() {
    async fn refuses(cause: &str, harm: impl AsyncFnOnce(&mut Group)) {
        let mut group = Group::start_with(&[]).await;
        until_connected(&group).await;
        harm(&mut group).await;
        run(&group, &[]).await.assert_refused(cause);
    }
    let tilt = async |group: &mut Group| {
        let sentinel = &mut group.sentinels[0];
        sentinel.stop();
        sleep(3 * SECOND).await;
        sentinel.cont();
        eventually("it is in TILT mode", async || {
            sentinel
                .ask::<String>("INFO")
                .await
                .contains("sentinel_tilt:1")
        })
        .await;
    };
    tokio::join!(
        refuses("TILT", tilt),
        refuses("hangs", async |group| group.sentinels[1].stop()),
        refuses("masterauth", async |group| {
            group.servers[1].run("CONFIG SET masterauth secret").await;
        }),
    );
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_of_two_scripts_at_once_one_changes_nothing() {
    let group = healthy_group().await;
    let mut runs = join_all([run(&group, &[]), run(&group, &[])]).await;
    runs.sort_by_key(|run| run.status);
    runs[0].assert_done();
    runs[1].assert_refused("nothing was changed");
    assert!(!runs[1].calls.contains("PAUSE"), "{}", runs[1].calls);
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_the_pause_is_undone_if_the_failover_cannot_start() {
    let lagging = healthy_group().await;
    let refused = run_with_lag(&lagging, 10_000).await;
    refused.assert_refused("lags");

    let distant = healthy_group().await;
    let slow = run(&distant, &[("STEP", "CLIENT PAUSE"), ("ACTION", "sleep 1")]).await;
    slow.assert_refused("too slow");

    let unwilling = Group::start_with(&["--replica-priority", "0"]).await;
    until_connected(&unwilling).await;
    let failed = run(&unwilling, &[]).await;
    assert_eq!(failed.status, Some(1), "{failed:?}");
    assert!(failed.errors.contains("NOGOODSLAVE"), "{failed:?}");

    for (group, run) in [(lagging, refused), (distant, slow), (unwilling, failed)] {
        assert!(run.calls.contains("CLIENT UNPAUSE"), "{run:?}");
        assert_ping_period_restored(&group.servers[0]).await;
        until_writable(&group).await;
        assert_eq!(group.primary().await, 0);
    }
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_a_write_that_is_lost_all_the_same_is_reported() {
    let group = Group::start_as(&Program::redis(), 1, &[]).await;
    until_connected(&group).await;
    let old = format!("redis-cli -p {}", group.servers[0].addr().port());
    let action = format!("{old} CLIENT UNPAUSE; {old} INCR lost");
    let run = run(&group, &[("STEP", "REPLICAOF"), ("ACTION", &action)]).await;
    assert_eq!(run.status, Some(2), "{}", run.errors);
    assert!(run.errors.contains("full sync"), "{}", run.errors);
}

async fn interrupt(group: &Group, signal: &str, step: &str) {
    let action = format!("kill -s {signal} -- -$SCRIPT");
    let run = run(group, &[("STEP", step), ("ACTION", &action)]).await;
    let ended = Instant::now();
    until_writable(group).await;
    let took = ended.elapsed();
    println!("{signal} at {step}: a write succeeded after {took:.2?}");
    assert!(took < 10 * SECOND, "{signal} at {step}");
    if signal == "KILL" {
        assert_eq!(run.status, None, "{signal} at {step}: {}", run.errors);
    } else if step == "CKQUORUM" {
        run.assert_refused("interrupted");
    } else {
        run.assert_done();
        assert_ping_period_restored(&group.servers[0]).await;
    }
    if run.calls.contains("FAILOVER") {
        group.until_promoted(0).await;
    }
    group.until_replicated().await;
    until_writable(group).await;
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_writes_go_on_after_a_signal_at_any_step() {
    let steps = [
        "CKQUORUM",
        "CONFIG SET",
        "CLIENT PAUSE",
        "FAILOVER",
        "REPLICAOF",
        "CLIENT UNPAUSE",
        "CLIENT KILL",
    ];
    for signal in ["INT", "TERM", "KILL"] {
        let groups = join_all(steps.map(|_| healthy_group())).await;
        // One at a time, because the script refuses to work on a host that is short of CPU.
        for (group, step) in groups.into_iter().zip(steps) {
            interrupt(&group, signal, step).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_thirty_switchovers_at_random_moments_are_no_outage() {
    const RUNS: usize = 30;
    let group = healthy_group().await;
    let switchovers = async {
        for lag in [0, 300].into_iter().cycle().take(RUNS) {
            // With the end of the script, this makes the 5 s that the runbook asks for.
            sleep(SECOND.mul_f64(2.5 + 2.0 * random_share())).await;
            run_with_lag(&group, lag).await.assert_done();
        }
    };
    let target = Target::sentinel(group.sentinel_urls());
    Maintenance::on(&target)
        .run(switchovers)
        .await
        .assert_no_outage();
    let primary = &group.servers[group.primary().await];
    assert_eq!(primary.ask::<usize>("GET last-writes").await, RUNS);
}

/// A sentinel reads a replica's role every 10 s. Until then, it would demote that replica again.
#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_it_waits_until_all_sentinels_know_that_a_former_primary_is_a_replica() {
    let group = healthy_group().await;
    let primary = group.primary().await;
    let rejoining = &group.servers[(primary + 1) % group.servers.len()];
    let other = &group.sentinels[1];
    let query = format!("SENTINEL REPLICAS {GROUP}");
    rejoining.run("REPLICAOF NO ONE").await;
    eventually("the other sentinel sees a second primary", async || {
        let replicas: Vec<Vec<String>> = other.ask(&query).await;
        replicas.concat().concat().contains("role-reportedmaster")
    })
    .await;
    rejoining.replicate(&group.servers[primary]).await;

    let seen = NamedTempFile::new().unwrap();
    let (port, path) = (other.addr().port(), seen.path().display());
    let action = format!("redis-cli -p {port} {query} >'{path}'");
    let ran = run(&group, &[("STEP", "CLIENT PAUSE"), ("ACTION", &action)]).await;
    let seen = fs::read_to_string(seen).unwrap();
    assert_eq!(seen.matches("role-reported\nslave").count(), 2, "{ran:?}");
    ran.assert_done();
}
