//! `run -n` skips the job if the lock is held, but not if the masters are briefly away.

use std::time::Duration;

use futures::future::join_all;

use crate::shell::Host;
use crate::support::fleet::Fleet;

/// Starts three commands while the master is away, and ends the outage when all are waiting. The
/// job outlasts the commands that skip it.
async fn assert_one_of_three_runs(host: &Host, flags: &str, end_outage: impl Future<Output = ()>) {
    let commands = join_all((0..3).map(async |number| {
        let run = format!("redquorum run job -n {flags} -- sh idle 2>err{number}");
        let script = format!("{run}; status=$?; echo >>ended; exit $status");
        host.run(&script).await.status
    }));
    let (mut statuses, ()) = tokio::join!(commands, async {
        for number in 0..3 {
            host.wait_for(&format!("err{number}"), "waiting for").await;
        }
        end_outage.await;
        host.wait_for("ended", "\n\n").await;
        host.write("stop", "");
    });
    statuses.sort();
    let errors = ["err0", "err1", "err2"].map(|file| host.read(file));
    assert_eq!(statuses, [0, 75, 75].map(Some), "{flags}: {errors:#?}");
}

const JOBS: [&str; 3] = ["", "--once a", "--once-per 350d --until-success"];

#[tokio::test]
async fn a_held_lock_ends_even_an_endless_wait() {
    let (host, _fleet) = Host::with_disks(3).await;
    let _holder = host.start("redquorum run job --owner web-1 -- sh idle");
    let _permit = host.start("redquorum run pool --permits 1 -- sh idle permit");
    tokio::join!(host.pid("pid"), host.pid("permit"));
    for (arguments, status, text) in [
        ("-n job", 75, "held by web-1"),
        ("--nb job -w forever", 75, "held by web-1"),
        ("--nonblock -s job -w forever", 75, "held"),
        ("-xn -E 1 job -w forever", 1, "held by web-1"),
        ("-n pool --permits 1 -w forever", 75, "pool"),
        ("-n job --once a -w forever", 75, "is blocked"),
        ("-n free", 7, ""),
    ] {
        let script = format!("redquorum run {arguments} -- sh -c 'exit 7'");
        host.run(&script).await.gave(status, text);
    }
}

#[tokio::test]
async fn one_of_three_runs_after_a_restart_and_its_quarantine() {
    join_all(JOBS.map(async |flags| {
        let mut fleet = Fleet::start(1).await;
        let host = Host::with_config(format!("masters = {:?}", fleet.urls()));
        fleet[0].kill();
        // The default wait would leave a slow machine only four seconds beside the quarantine.
        let flags = format!("{flags} --wait 1m");
        assert_one_of_three_runs(&host, &flags, fleet[0].restart()).await;
    }))
    .await;
}

#[tokio::test]
async fn one_of_three_runs_after_a_stall() {
    join_all(JOBS.map(async |flags| {
        let (host, mut fleet) = Host::with_masters(1).await;
        fleet[0].stop();
        let stall = async {
            tokio::time::sleep(Duration::from_secs(3)).await;
            fleet[0].cont();
        };
        assert_one_of_three_runs(&host, flags, stall).await;
    }))
    .await;
}

#[tokio::test]
async fn a_config_file_that_allows_no_wait_does_not_disable_the_flag() {
    join_all(["wait = '0s'", "retry-attempts = 1"].map(async |setting| {
        let (host, mut fleet) = Host::with_masters(1).await;
        host.write("config.toml", host.read("config.toml") + setting);
        fleet[0].kill();
        for flags in ["", "-n --wait 0s"] {
            let script = format!("redquorum run job {flags} -- true");
            host.run(&script)
                .await
                .gave(69, "refused")
                .without("after 15 s");
        }
        assert_one_of_three_runs(&host, "", fleet[0].restart()).await;
    }))
    .await;
}

#[tokio::test]
async fn a_server_that_stays_down_is_an_outage_at_the_end_of_the_wait() {
    let (host, mut fleet) = Host::with_masters(1).await;
    fleet[0].kill();
    join_all(JOBS.map(async |flags| {
        let script = format!("redquorum run job -n -E 0 {flags} --json -- true");
        let error = host.run(&script).await.gave(69, "refused").json();
        assert!(error["error"].is_string(), "{error}");
    }))
    .await;
}
