//! Under a low limit on open files or on processes, each subcommand either works, or names the
//! limit and exits with 71.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use futures::future::join_all;
use rustix::process::{Signal, geteuid};

use crate::shell::{Host, Ran, preloading, quoted};
use crate::support::authority::Authority;
use crate::support::fleet::Fleet;
use crate::support::preload;
use crate::support::process::is_running;
use crate::support::sentinels::{GROUP, Group};
use crate::support::shards::Shards;
use crate::support::wait::eventually;

const FILES_REMEDY: &str = "open files is too low: raise it with `ulimit -n`";
const PROCESSES_REMEDY: &str = "processes and threads is reached: raise it with `ulimit -u`";

const SUBCOMMANDS: [&str; 5] = ["status", "who a", "list", "unlock a --yes", "top --count 1"];

/// A program that survives the death of `run`, unless a watchdog kills it. It never forks.
const ORPHAN: &str = "setpriv --pdeathsig clear sh -c 'echo $$ >pid; exec sleep 100'";

/// The setting for these masters.
fn masters(urls: &[String]) -> String {
    format!("masters = {urls:?}")
}

/// A host with a copy of the command that every user can run. It finds the servers by name, because
/// a DNS lookup needs a thread and files too.
async fn open_host(settings: &str) -> Host {
    let host = Host::new(&[]);
    let settings = settings.replace("127.0.0.1", "localhost");
    host.write(
        "config.toml",
        format!("restart-quarantine = false\n{settings}"),
    );
    let copy = "rq=$(command -v redquorum); ln \"$rq\" rq || cp \"$rq\" rq";
    host.run(&format!("chmod -R a+rwX . && {{ {copy}; }}"))
        .await
        .gave(0, "");
    host
}

/// Copies a file to where every user can read it, and returns the path of the copy.
fn publish(host: &Host, name: &str, file: &Path) -> String {
    host.write(name, fs::read(file).unwrap());
    host.path(name).display().to_string()
}

/// Has the servers listen with TLS too, and returns the settings for that.
async fn serve_tls(fleet: &Fleet, shared: &Host) -> String {
    let authority = Authority::new();
    let mut urls = Vec::new();
    for server in fleet.iter() {
        let options = ["tls-auth-clients", "no"];
        urls.push(authority.serve(server, "localhost", &options).await);
    }
    let roots = publish(shared, "roots.pem", &authority.certificate("authority"));
    format!("tls-ca-file = {roots:?}\n{}", masters(&urls))
}

/// Root is exempt from the limit on processes, which counts all processes of a user, zombies too.
/// So root becomes a user that has none: another one at each call.
fn as_limited_user() -> String {
    static CALLS: AtomicU32 = AtomicU32::new(0);

    if !geteuid().is_root() {
        return String::new();
    }
    let user = 20_000 + std::process::id() % 150 * 256 + CALLS.fetch_add(1, Relaxed);
    format!("setpriv --reuid {user} --regid {user} --clear-groups")
}

fn limit_processes(limit: u32) -> String {
    format!("{} prlimit --nproc={limit}", as_limited_user())
}

#[track_caller]
fn assert_names_limit(ran: Ran, remedy: &str) {
    let ran = ran.gave(71, remedy);
    assert!(ran.err.starts_with("redquorum: the limit "), "{ran:?}");
    assert_eq!(ran.err.lines().count(), 1, "{ran:?}");
}

/// Runs each subcommand behind `limiter`, and returns how many have worked.
async fn count_working(settings: &str, limiter: &str, remedy: &str) -> usize {
    let host = open_host(settings).await;
    let mut working = 0;
    for subcommand in SUBCOMMANDS {
        let ran = host.run(&format!("{limiter} ./rq {subcommand}")).await;
        if ran.status == Some(0) {
            ran.without("panicked").without("os error");
            working += 1;
        } else {
            assert_names_limit(ran, remedy);
        }
    }
    working + usize::from(job_starts(&host, limiter, remedy).await)
}

/// Checks that a job either has a watchdog, or has not used up its run.
async fn job_starts(host: &Host, limiter: &str, remedy: &str) -> bool {
    let name = quoted(host.path("lock"));
    let job = format!("run {name} --once a --ttl 1h --accept-risk persistence");
    let mut run = host.start(&format!("{limiter} ./rq {job} -- {ORPHAN} 2>err"));
    let mut status = None;
    eventually("the job starts, or `run` exits", async || {
        status = run.0.try_wait().unwrap();
        status.is_some() || host.path("pid").exists()
    })
    .await;
    if let Some(status) = status {
        let ran = Ran {
            status: status.code(),
            out: host.read("pid"),
            err: host.read("err"),
        };
        assert_names_limit(ran.without("panicked"), remedy);
        let again = format!("redquorum {job} --wait 0s -- echo runs");
        host.run(&again).await.gave(0, "runs");
        return false;
    }
    let pid = host.pid("pid").await;
    run.signal(Signal::KILL);
    eventually("the watchdog kills the job", async || !is_running(pid)).await;
    true
}

/// Checks each limit from `lowest`, which must be too low for all subcommands, until eight in a row
/// are enough for all.
async fn sweep(settings: &str, lowest: u32, limiter: impl Fn(u32) -> String, remedy: &str) {
    let mut counts = Vec::new();
    while !counts.ends_with(&[SUBCOMMANDS.len() + 1; 8]) {
        assert!(counts.len() < 80, "{settings}: {counts:?}");
        let next = lowest + counts.len() as u32;
        let count = async |limit| count_working(settings, &limiter(limit), remedy).await;
        counts.extend(join_all((next..next + 4).map(count)).await);
    }
    assert_eq!(counts[0], 0, "{settings}: {counts:?}");
}

/// Sweeps each kind of deployment in turn, because they differ in their threads and connections.
async fn sweep_deployments(lowest: u32, limiter: impl Fn(u32) -> String, remedy: &str) {
    let shared = open_host("").await;
    let name_server = preload::name_server();
    let limiter = |limit| format!("{} {}", preloading(&name_server), limiter(limit));

    let fleet = Fleet::start(5).await;
    for count in [1, 2, 5] {
        sweep(&masters(&fleet.urls()[..count]), lowest, limiter, remedy).await;
    }

    if cfg!(feature = "tls") {
        sweep(&serve_tls(&fleet, &shared).await, lowest, limiter, remedy).await;
    }

    let group = Group::start_with(&[]).await;
    let sentinels = group.sentinel_urls();
    let settings = format!("[[sentinel]]\nmaster = 'redis://{GROUP}'\nsentinels = {sentinels:?}");
    sweep(&settings, lowest, limiter, remedy).await;

    let shards = Shards::start(3, 0).await;
    let settings = format!("[cluster]\nmasters = 3\nnodes = {:?}", shards.urls());
    sweep(&settings, lowest, limiter, remedy).await;
}

#[tokio::test]
async fn each_limit_on_open_files_is_enough_or_is_named() {
    sweep_deployments(4, |limit| format!("prlimit --nofile={limit}"), FILES_REMEDY).await;
}

#[tokio::test]
#[ignore = "needs root on Linux"]
async fn as_root_each_limit_on_processes_is_enough_or_is_named() {
    sweep_deployments(1, limit_processes, PROCESSES_REMEDY).await;
}

/// The TLS dial of a hung master keeps its thread for the whole connect timeout.
#[tokio::test]
#[cfg(feature = "tls")]
#[ignore = "needs root on Linux"]
async fn as_root_a_hung_minority_takes_no_thread_from_the_quorum_or_the_job() {
    let mut fleet = Fleet::start(9).await;
    let shared = open_host("").await;
    let host = open_host(&serve_tls(&fleet, &shared).await).await;
    fleet.iter_mut().take(4).for_each(|server| server.stop());
    for (subcommand, limits) in [("status", 5..=14), ("run a -- true", 10..=19)] {
        let mut status = None;
        for limit in limits {
            fleet[8].wipe().await;
            let limiter = limit_processes(limit);
            let ran = host.run(&format!("{limiter} ./rq {subcommand}")).await;
            status = ran.status;
            if status != Some(0) {
                assert_names_limit(ran, PROCESSES_REMEDY);
                // A lock would have left its fencing counter.
                assert!(fleet[8].keys().await.is_empty(), "locked at {limit}");
            }
        }
        assert_eq!(status, Some(0), "{subcommand}");
    }
}

#[tokio::test]
async fn a_job_does_not_start_without_the_files_for_a_failover() {
    let shards = Shards::start(3, 1).await;
    let seed = shards.nodes[0].url();
    let host = open_host(&format!("[cluster]\nmasters = 3\nnodes = [{seed:?}]")).await;
    let run = host.start("redquorum run a -- sh idle");
    host.pid("pid").await;
    for primary in &shards.nodes[..3] {
        let replica = shards.replica_of(primary).await;
        replica.run("CLUSTER FAILOVER").await;
        eventually("`run` follows the failover", async || {
            let clients: String = replica.ask("CLIENT LIST TYPE pubsub").await;
            !clients.is_empty()
        })
        .await;
    }
    let open = fs::read_dir(format!("/proc/{}/fd", run.pid())).unwrap();
    let too_low = format!("prlimit --nofile={}", open.count() - 1);
    let refused = host.run(&format!("{too_low} ./rq run b -- true")).await;
    assert_names_limit(refused, FILES_REMEDY);
    host.write("stop", "");
    assert_eq!(run.status().await, Some(0));
}

#[tokio::test]
async fn without_a_second_thread_each_subcommand_names_the_limit() {
    let fleet = Fleet::start(1).await;
    let limiter = limit_processes(1);
    assert_eq!(
        count_working(&masters(&fleet.urls()), &limiter, PROCESSES_REMEDY).await,
        0
    );
    let help = Host::new(&[]).run("redquorum --help").await;
    help.gave(0, "\n  71   a limit on open files");
}

#[tokio::test]
async fn a_job_that_meets_a_limit_only_under_the_lock_gives_its_run_back() {
    let fleet = Fleet::start(1).await;
    let user = as_limited_user();
    for (lock, limit, remedy) in [
        ("files", "--nofile=12", FILES_REMEDY),
        ("processes", "--nproc=1", PROCESSES_REMEDY),
    ] {
        let host = open_host(&masters(&fleet.urls())).await;
        let holder = host.start(&format!("redquorum run {lock} -- sh idle"));
        host.pid("pid").await;
        let job = format!("run {lock} --once a --ttl 1h");
        let waiter = host.start(&format!("{user} ./rq {job} -- touch started 2>err"));
        fleet.wait_until_queued(lock, 1).await;
        let lower = format!("{user} prlimit --pid {} {limit}", waiter.pid());
        host.run(&lower).await.gave(0, "");
        host.write("stop", "");
        assert_eq!(holder.status().await, Some(0));
        assert_eq!(waiter.status().await, Some(71), "{}", host.read("err"));
        host.wait_for("err", remedy).await;
        assert!(!host.path("started").exists());
        let again = format!("redquorum {job} --wait 0s -- echo runs");
        host.run(&again).await.gave(0, "runs");
    }
}
