//! Under a low limit on open files or on processes, each subcommand either works, or names the
//! limit and exits with 71.

use futures::future::join_all;
use rustix::process::{Signal, geteuid};

use crate::shell::{Host, Ran};
use crate::support::fleet::Fleet;
use crate::support::process::is_running;
use crate::support::wait::eventually;

const FILES_REMEDY: &str = "open files is too low: raise it with `ulimit -n`";
const PROCESSES_REMEDY: &str = "processes and threads is reached: raise it with `ulimit -u`";

const SUBCOMMANDS: [&str; 5] = ["status", "who a", "list", "unlock a --yes", "top --count 1"];

/// A program that survives the death of `run`, unless a watchdog kills it. It never forks.
const ORPHAN: &str = "setpriv --pdeathsig clear sh -c 'echo $$ >pid; exec sleep 100'";

/// A host with a copy of the command that every user can run. It finds the masters by name, because
/// a DNS lookup needs a thread and files too.
async fn open_host(fleet: &Fleet) -> Host {
    let by_name = |url: &String| url.replace("127.0.0.1", "localhost");
    let host = Host::new(&Vec::from_iter(fleet.urls().iter().map(by_name)));
    let copy = "rq=$(command -v redquorum); ln \"$rq\" rq || cp \"$rq\" rq";
    host.run(&format!("chmod -R a+rwX . && {{ {copy}; }}"))
        .await
        .gave(0, "");
    host
}

/// Root is exempt from the limit on processes, which counts all processes of a user. So root
/// becomes a user that has none. Each concurrent case needs another `number`, below 32.
fn as_limited_user(number: u32) -> String {
    if !geteuid().is_root() {
        return String::new();
    }
    let user = 20_000 + std::process::id() % 1000 * 32 + number;
    format!("setpriv --reuid {user} --regid {user} --clear-groups")
}

#[track_caller]
fn assert_names_limit(ran: Ran, remedy: &str) {
    let ran = ran.gave(71, remedy);
    assert!(ran.err.starts_with("redquorum: the limit "), "{ran:?}");
    assert_eq!(ran.err.lines().count(), 1, "{ran:?}");
}

/// Runs each subcommand behind `limiter`, and returns how many have worked.
async fn count_working(fleet: &Fleet, limiter: &str, remedy: &str) -> usize {
    let host = open_host(fleet).await;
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
    let job = format!("run '{limiter}' --once a --ttl 1h --accept-risk persistence");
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

/// Checks each limit, of which the first must be too low for all subcommands, and the last enough.
async fn sweep(limiters: Vec<String>, remedy: &str) {
    let fleet = Fleet::start(3).await;
    let counts = limiters
        .iter()
        .map(|limiter| count_working(&fleet, limiter, remedy));
    let counts = join_all(counts).await;
    assert_eq!(counts.first(), Some(&0), "{counts:?}");
    assert_eq!(counts.last(), Some(&(SUBCOMMANDS.len() + 1)), "{counts:?}");
}

#[tokio::test]
async fn each_limit_on_open_files_is_enough_or_is_named() {
    // The last limit leaves room for the descriptors that the test runner passes on.
    let limits = (4..=26).chain([64]);
    let limiters = limits.map(|limit| format!("prlimit --nofile={limit}"));
    sweep(limiters.collect(), FILES_REMEDY).await;
}

#[tokio::test]
#[ignore = "needs root on Linux"]
async fn as_root_each_limit_on_processes_is_enough_or_is_named() {
    let limiters =
        (1..=16).map(|limit| format!("{} prlimit --nproc={limit}", as_limited_user(limit)));
    sweep(limiters.collect(), PROCESSES_REMEDY).await;
}

#[tokio::test]
async fn without_a_second_thread_each_subcommand_names_the_limit() {
    let fleet = Fleet::start(1).await;
    let limiter = format!("{} prlimit --nproc=1", as_limited_user(0));
    assert_eq!(count_working(&fleet, &limiter, PROCESSES_REMEDY).await, 0);
    let help = Host::new(&[]).run("redquorum --help").await;
    help.gave(0, "\n  71   a limit on open files");
}

#[tokio::test]
async fn a_job_that_meets_a_limit_only_under_the_lock_gives_its_run_back() {
    let fleet = Fleet::start(1).await;
    let user = as_limited_user(31);
    for (lock, limit, remedy) in [
        ("files", "--nofile=12", FILES_REMEDY),
        ("processes", "--nproc=1", PROCESSES_REMEDY),
    ] {
        let host = open_host(&fleet).await;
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
