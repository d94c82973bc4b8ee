//! What `status` and `run` say about the markers of runs, beside what becomes of the markers on
//! real servers.

use futures::future::join_all;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::shell::{APPEND_ONLY, Host};
use crate::support::fleet::Fleet;
use crate::support::process::is_running;
use crate::support::server::Server;
use crate::support::wait::eventually;

const NOTHING: &[&str] = &[];
const SNAPSHOTS: &[&str] = &["--save", "3600", "1"];
const NO_LAST_SNAPSHOT: &[&str] = &["--save", "3600", "1", "--shutdown-on-sigterm", "nosave"];

const WARNING: &str = "may forget this run";

async fn start(setups: [&[&str]; 3]) -> (Host, Vec<Server>) {
    let servers = join_all(setups.map(Server::start_with)).await;
    let urls: Vec<_> = servers.iter().map(Server::url).collect();
    (Host::new(&urls), servers)
}

async fn forecasts(host: &Host) -> Value {
    host.run("redquorum status --json").await.json()["markers_survive"].take()
}

/// Whether the job ran.
async fn runs(host: &Host, name: &str) -> bool {
    let ran = host
        .run(&format!("redquorum run job --once {name} -- true"))
        .await;
    let has_run = ran.status == Some(0);
    if !has_run {
        ran.gave(75, "has already run");
    }
    has_run
}

/// Runs the job, and waits until each server has its marker and has written what it means to write.
async fn run_on_all(host: &Host, servers: &[Server], name: &str) {
    assert!(runs(host, name).await);
    for server in servers {
        eventually("the marker is stored", async || {
            assert!(!runs(host, name).await);
            let marker = server.get(format!("{{job}}:once:{name}:run")).await;
            let info: String = server.ask("INFO persistence").await;
            marker.is_some_and(|value| value.ends_with(b"-kept"))
                && (info.contains("aof_enabled:0") || info.contains("aof_buffer_length:0"))
        })
        .await;
    }
}

async fn end(server: &Server, signal: Signal) {
    let pid = Pid::from_raw(server.pid() as i32).unwrap();
    kill_process(pid, signal).unwrap();
    eventually("the server ends", async || !is_running(pid)).await;
}

/// Compares the forecasts with `expected`, and with what happens when the servers restart in turn,
/// and together.
async fn check(setups: [&[&str]; 3], expected: [&str; 2]) {
    let (host, mut servers) = start(setups).await;
    let forecasts = forecasts(&host).await;
    let incidents = [("restart", Signal::TERM), ("crash", Signal::KILL)];
    for ((incident, signal), expected) in incidents.into_iter().zip(expected) {
        for at_once in [1, 3] {
            let name = format!("{incident}{at_once}");
            run_on_all(&host, &servers, &name).await;
            for group in servers.chunks_mut(at_once) {
                join_all(group.iter().map(|server| end(server, signal))).await;
                join_all(group.iter_mut().map(Server::restart)).await;
            }
            assert_eq!(runs(&host, &name).await, expected == "no", "{name}");
        }
        assert_eq!(forecasts[incident]["answer"], expected, "{forecasts}");
    }
    let ran = host.run("redquorum run job --once last -q -- true").await;
    match expected {
        ["yes", "yes"] => assert_eq!(ran.gave(0, "").err, ""),
        _ => _ = ran.gave(0, WARNING).gave(0, "`CONFIG SET appendonly yes`"),
    }
}

#[tokio::test]
async fn without_a_disk_markers_survive_nothing() {
    check([NOTHING; 3], ["no", "no"]).await;
}

#[tokio::test]
async fn with_snapshots_markers_survive_only_a_clean_restart() {
    check([SNAPSHOTS; 3], ["yes", "no"]).await;
}

#[tokio::test]
async fn without_a_snapshot_at_the_shutdown_markers_survive_nothing() {
    check([NO_LAST_SNAPSHOT; 3], ["no", "no"]).await;
}

#[tokio::test]
async fn with_append_only_files_markers_survive_a_crash() {
    check([APPEND_ONLY; 3], ["yes", "yes"]).await;
}

/// The operator runs the commands that the advice names, and then edits the config file. A server
/// that first meets `appendonly yes` at its start ignores its snapshot.
#[tokio::test]
async fn following_the_advice_on_persistence_keeps_the_servers_data() {
    for setup in [SNAPSHOTS, NOTHING] {
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path().join("redis.conf");
        std::fs::write(&config, "").unwrap();
        let include = ["--include", config.to_str().unwrap()];
        let mut server = Server::start_with(&[setup, &include].concat()).await;
        server.run("SET customer 42").await;
        let host = Host::new(&[server.url()]);
        let advice = host.run("redquorum run job --once a -- true").await.err;

        let quoted = advice.split('`').skip(1).step_by(2);
        for command in quoted.filter(|text| text.starts_with("CONFIG SET")) {
            server.run(command).await;
        }
        eventually("the rewrite has ended", async || {
            let info: String = server.ask("INFO persistence").await;
            info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrite_scheduled:0")
        })
        .await;
        std::fs::write(&config, "appendonly yes\n").unwrap();
        server.shut_down().await;
        server.restart().await;

        assert_eq!(server.get("customer").await, Some(b"42".into()), "{advice}");
        assert!(!runs(&host, "a").await);
        assert_contains!(advice, "would erase");
        assert_eq!(forecasts(&host).await["crash"]["answer"], "yes");
    }
}

#[tokio::test]
async fn two_disks_of_three_are_enough() {
    check([NOTHING, APPEND_ONLY, APPEND_ONLY], ["yes", "yes"]).await;
}

#[tokio::test]
async fn one_disk_of_three_can_miss_a_run() {
    let (host, mut servers) = start([APPEND_ONLY, NOTHING, NOTHING]).await;
    let forecasts = forecasts(&host).await;
    servers[0].kill();
    assert!(runs(&host, "a").await);
    for server in &mut servers {
        server.restart().await;
    }
    assert!(runs(&host, "a").await);
    for incident in ["restart", "crash"] {
        let forecast = &forecasts[incident];
        assert_eq!(forecast["answer"], "no", "{forecasts}");
        let culprit = servers[1].addr().to_string();
        assert!(
            forecast["detail"].as_str().unwrap().contains(&culprit),
            "{forecasts}"
        );
    }
}

#[tokio::test]
async fn only_a_policy_that_evicts_the_ledger_takes_markers() {
    let (host, servers) = start([APPEND_ONLY; 3]).await;
    host.write(
        "config.toml",
        host.read("config.toml") + "accept-risk = 'eviction'",
    );
    for (policy, answer) in [
        ("noeviction", "yes"),
        ("volatile-lru", "yes"),
        ("allkeys-lru", "no"),
    ] {
        for server in &servers {
            let limit = format!("CONFIG SET maxmemory-policy {policy} maxmemory 1gb");
            server.run(&limit).await;
        }
        run_on_all(&host, &servers, policy).await;
        for server in &servers {
            server.run("CONFIG SET maxmemory 1").await;
            let is_gone = async || {
                server
                    .get(format!("{{job}}:once:{policy}:run"))
                    .await
                    .is_none()
            };
            eventually("it evicts", async || match policy {
                "noeviction" => !is_gone().await,
                "volatile-lru" => is_gone().await,
                _ => server.keys().await.is_empty(),
            })
            .await;
            server.run("CONFIG SET maxmemory 1gb").await;
        }
        assert_eq!(runs(&host, policy).await, answer == "no");
        assert_eq!(forecasts(&host).await["memory_pressure"]["answer"], answer);
    }
}

#[tokio::test]
async fn what_a_server_hides_is_unknown() {
    for (setup, withheld, expected) in [
        (SNAPSHOTS, "config", ["unknown", "no"]),
        (APPEND_ONLY, "config", ["yes", "yes"]),
        (APPEND_ONLY, "info", ["unknown", "unknown"]),
    ] {
        let server = Server::start_with(setup).await;
        server
            .run(&format!("ACL SETUSER default -{withheld}"))
            .await;
        let forecasts = forecasts(&Host::new(&[server.url()])).await;
        let answers = ["restart", "crash"].map(|incident| &forecasts[incident]["answer"]);
        assert_eq!(answers, expected, "{forecasts}");
        let remedy = forecasts.to_string().contains(&format!("+{withheld}"));
        assert_eq!(remedy, expected[0] == "unknown", "{forecasts}");
        // A health check may run every second, so it must not be refused for `CONFIG` each time.
        let refusals: Vec<redis::Value> = server.ask("ACL LOG").await;
        assert!(!format!("{refusals:?}").contains("config"), "{refusals:?}");
    }
}

#[tokio::test]
async fn a_master_that_is_down_leaves_the_answer_open_only_if_it_decides() {
    for (setups, answer) in [
        ([APPEND_ONLY, APPEND_ONLY, APPEND_ONLY], "yes"),
        ([APPEND_ONLY, APPEND_ONLY, NOTHING], "unknown"),
        ([APPEND_ONLY, NOTHING, NOTHING], "no"),
    ] {
        let (host, mut servers) = start(setups).await;
        servers[0].kill();
        assert_eq!(forecasts(&host).await["restart"]["answer"], answer);
        for (flags, warns) in [
            ("--once a", answer != "yes"),
            ("--once b -q", answer == "no"),
        ] {
            let ran = host
                .run(&format!("redquorum run job {flags} -- true"))
                .await;
            assert_eq!(
                ran.gave(0, "").err.contains(WARNING),
                warns,
                "{answer} {flags}"
            );
        }
    }
}

#[tokio::test]
async fn a_replica_is_no_disk() {
    for (setup, answer, detail) in [
        (NOTHING, "no", "appendonly"),
        (APPEND_ONLY, "yes", "failover"),
    ] {
        let (mut primary, replica) = tokio::join!(Server::start_with(setup), Server::start());
        replica.replicate(&primary).await;
        let host = Host::new(&[primary.url()]);
        let has_marker = async || replica.get("{job}:once:a:run").await.is_some();
        run_on_all(&host, std::slice::from_ref(&primary), "a").await;
        eventually("the replica has the marker", has_marker).await;
        let forecast = &forecasts(&host).await["crash"];
        primary.restart().await;
        assert_eq!(runs(&host, "a").await, answer == "no");
        assert_eq!(forecast["answer"], answer);
        assert!(
            forecast["detail"].as_str().unwrap().contains(detail),
            "{forecast}"
        );
    }
}

#[tokio::test]
async fn only_the_host_that_runs_the_job_warns() {
    let fleet = Fleet::start(1).await;
    let host = Host::new(&fleet.urls());
    let status = host.run("redquorum status").await;
    status.gave(0, "markers of runs survive:\n  restart           no ");
    for (arguments, warnings) in [
        ("a --once x", 1),
        ("b --once x --until-success --verbose", 1),
        ("c --once x --quiet", 1),
        ("d --once-per 1d --quiet", 1),
        ("e --once-per 23h", 1),
        ("f --once-per 23h --quiet", 0),
        ("g --once x --json", 0),
        ("h", 0),
    ] {
        let script = format!("redquorum run {arguments} -- sh -c 'exit 7'");
        let ran = host.run(&script).await.gave(7, "");
        assert_eq!(
            ran.err.matches(WARNING).count(),
            warnings,
            "{arguments}: {ran:?}"
        );
    }
    let skipped = host.run("redquorum run a --once x -- true").await;
    skipped.gave(75, "already run").without(WARNING);
    let _long = host.start("redquorum run i --once x -- sh idle 2>err");
    host.wait_for("err", WARNING).await;
}
