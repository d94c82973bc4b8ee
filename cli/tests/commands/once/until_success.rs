//! With `--until-success`, a run that fails, is killed or loses its lock does not count.
//! `--done-exit-code` then lets an init container tell "done" from "still running".

use futures::future::join_all;
use rustix::process::Signal;

use super::{in_each_mode, run};
use crate::session;
use crate::shell::Host;

const MIGRATE: &str = "migrate --once v42 --until-success --done-exit-code 0";

#[tokio::test]
async fn a_failed_run_counts_unless_only_success_does() {
    let (host, _fleet) = Host::with_disks(3).await;
    in_each_mode(async |job, _| {
        let failed = run(&host, &format!("{job} -- sh -c 'exit 3'")).await;
        if job.contains("--until-success") {
            failed.gave(3, "").assert_no_warning();
            let missing = run(&host, &format!("{job} -- ./missing")).await;
            missing.gave(127, "").without("unlock");
            run(&host, &format!("{job} -- true")).await.gave(0, "");
        } else {
            failed.gave(3, "redquorum unlock");
        }
        let again = run(&host, &format!("{job} -- true")).await;
        again.gave(75, "already run");
    })
    .await;
}

#[tokio::test]
async fn a_waiter_takes_over_from_a_run_that_ends_without_success() {
    let (host, fleet) = Host::with_masters(1).await;
    let cases = [(Signal::TERM, Some(143)), (Signal::KILL, None)];
    join_all(cases.map(async |(signal, status)| {
        let name = format!("job{}", signal.as_raw());
        let job = format!("redquorum run {name} --once a --until-success --ttl 1h -q --");
        let first = host.start(&format!("{job} sh idle {name}"));
        host.pid(&name).await;
        let waiter = host.start(&format!("{job} sh -c 'exit 7'"));
        fleet.wait_until_queued(&name, 1).await;
        first.signal(signal);
        assert_eq!(first.status().await, status);
        if signal == Signal::KILL {
            // Nobody releases this key, so let it expire.
            fleet[0].run(&format!("PEXPIRE {name} 1")).await;
        }
        assert_eq!(waiter.status().await, Some(7));
    }))
    .await;
}

#[tokio::test]
async fn a_run_that_loses_its_lock_is_ended_and_is_no_success() {
    let (host, fleet) = Host::with_masters(1).await;
    let job = "job --once a --until-success --";
    let url = fleet[0].url();
    let script = format!("trap \"exit 0\" TERM; redis-cli -u {url} del job; sh idle & wait");
    let lost = run(&host, &format!("{job} sh -c '{script}'")).await;
    lost.gave(74, "the lock was lost");
    run(&host, &format!("{job} true")).await.gave(0, "");
}

#[tokio::test]
async fn the_init_containers_of_the_manual_succeed_only_after_a_run_has() {
    let (host, fleet) = Host::with_disks(3).await;
    let mut manual = include_str!("../../../../docs/cli.md").lines();
    let sample = manual
        .find(|line| line.starts_with("redquorum run migrate"))
        .unwrap();
    // The first run fails, and the second succeeds.
    let script = "#!/bin/sh\nsh idle; echo >>runs; mkdir failed && exit 3; touch migrated";
    host.write("script", script);
    host.run("cp script migrate; chmod +x migrate")
        .await
        .gave(0, "");

    let container = format!("{sample} && test -e migrated");
    let containers = join_all((0..4).map(|_| host.run(&container)));
    let (ended, ()) = tokio::join!(containers, async {
        fleet.wait_until_queued("migrate", 3).await;
        host.write("stop", "");
    });
    let mut statuses = Vec::from_iter(ended.iter().map(|ran| ran.status));
    statuses.sort();
    assert_eq!(statuses, [0, 0, 0, 3].map(Some), "{ended:#?}");
    host.run(&container).await.gave(0, "has already run");
    assert_eq!(host.read("runs"), "\n\n");
}

#[tokio::test]
async fn only_a_finished_run_has_the_status_for_done() {
    let (host, _fleet) = Host::with_disks(1).await;
    let first = host.start(&format!("redquorum run {MIGRATE} -- sh idle"));
    host.pid("pid").await;
    let late = async |flags| run(&host, &format!("{MIGRATE} -w 0s {flags} -- echo runs")).await;
    late("").await.gave(75, "has not succeeded yet");
    late("-E 9").await.gave(9, "has not succeeded yet");

    host.write("stop", "");
    assert_eq!(first.status().await, Some(0));
    assert_eq!(late("-E 9").await.gave(0, "has already run").out, "");
    assert_eq!(late("--quiet").await.gave(0, "").err, "");
    assert_eq!(
        late("--json").await.gave(0, "").json()["reason"],
        "already_ran"
    );
    let default = run(&host, "migrate --once v42 --until-success -- true").await;
    default.gave(75, "has already run");
}

#[tokio::test]
async fn the_status_for_done_needs_until_success() {
    let host = Host::new(&[]);
    for flags in ["--once v42", "--once-per 1d", ""] {
        let ran = run(
            &host,
            &format!("migrate {flags} --done-exit-code 0 -- true"),
        )
        .await;
        ran.gave(2, "add --until-success on every host");
    }
}

#[tokio::test]
async fn a_run_of_a_host_without_until_success_is_not_done() {
    let (host, _fleet) = Host::with_disks(3).await;
    let first =
        host.start("redquorum run migrate --once v42 --owner web-1 -- sh -c 'sh idle; exit 3'");
    host.pid("pid").await;
    let blame = "web-1 started it without --until-success";
    let container = format!("{MIGRATE} --quiet -- true");
    run(&host, &container).await.gave(75, blame);
    host.write("stop", "");
    assert_eq!(first.status().await, Some(3));
    run(&host, &container).await.gave(75, blame);
}

/// Symfony's commands, for example, exit with 0 when they are asked to end.
#[tokio::test]
async fn a_cancelled_run_is_no_success_although_its_program_exits_with_0() {
    let (host, _fleet) = Host::with_disks(1).await;
    host.write("job", "trap 'exit 0' TERM INT; . ./idle");
    for (signal, flags, status) in [
        (Signal::TERM, "--once a", 143),
        (Signal::INT, "--once b --quiet", 130),
        (Signal::TERM, "--once-per 350d --single-child --json", 143),
    ] {
        host.write("pid", "");
        let job = format!("job {flags} --until-success --done-exit-code 0 --");
        let first = session::start(&host, &format!("redquorum run {job} sh job 2>err"));
        host.pid("pid").await;
        first.signal(signal);
        let first = first.status().await;
        let second = run(&host, &format!("{job} echo finishes")).await;
        second.gave(0, "finishes");
        assert_eq!(first, Some(status));
        assert_contains!(host.read("err"), "so its run is no success");
    }
}

#[tokio::test]
async fn a_cancelled_run_that_has_used_up_its_name_says_how_to_allow_another() {
    let (host, _fleet) = Host::with_disks(1).await;
    host.write("job", "trap 'exit 0' TERM; . ./idle");
    let first = host.start("redquorum run job --once a -- sh job 2>err");
    host.pid("pid").await;
    first.signal(Signal::TERM);
    assert_eq!(first.status().await, Some(0));
    assert_contains!(host.read("err"), "redquorum unlock");
}
