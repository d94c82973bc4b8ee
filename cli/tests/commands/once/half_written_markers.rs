//! How `run`, `who` and `list` report a marker that was never committed, and so blocks its run.

use super::markers::{TOKEN, store_markers};
use super::{in_each_mode, run};
use crate::shell::Host;

#[tokio::test]
async fn a_half_written_marker_is_not_buried() {
    let (host, fleet) = Host::with_masters(1).await;
    store_markers(&fleet, "{job}:once:%d:run", 64).await;
    let stuck = "{job}:once:stuck:run";
    fleet[0].run(&format!("SETEX {stuck} 600 {TOKEN}")).await;
    let who = host.run("redquorum who job").await.gave(0, stuck);
    who.gave(0, "at least (blocks this run)");
    let list = host.run("redquorum list").await.gave(0, "job  64\n");
    list.gave(0, stuck).gave(0, "h1 (blocks this run)");
}

/// The `unlock` line is for the name that the command computes, so this also checks that against
/// the library's.
#[tokio::test]
async fn quiet_reports_a_half_written_marker_with_the_command_that_removes_it() {
    let (host, fleet) = Host::with_masters(1).await;
    in_each_mode(async |job, name| {
        run(&host, &format!("{job} -- true")).await.gave(0, "");
        let who = host.run(&format!("redquorum who {name} --json")).await;
        let marker = &who.json()["markers"][0];
        let committed = marker["holders"][0]["token"].as_str().unwrap();
        let pending = committed.strip_suffix("-kept").unwrap();
        let key = marker["lock"].as_str().unwrap();
        fleet[0].run(&format!("SETEX {key} 600 {pending}")).await;

        let waiter = host.start(&format!("redquorum run {job} -q -- true 2>{name}.err"));
        let blocked = run(&host, &format!("{job} -q -w 1s -- true")).await;
        let blocked = blocked.gave(75, "half-written");
        let command = blocked.err.split_once("to remove that: ").unwrap().1;
        host.wait_for(&format!("{name}.err"), command).await;
        let unlock = host.run(&format!("{} -y", command.trim())).await;
        unlock.gave(0, "removed 1");
        assert_eq!(waiter.status().await, Some(0));
    })
    .await;
}

/// A waiter for the same run takes the job's lock again and again, only to be refused by the
/// marker.
#[tokio::test]
async fn quiet_reports_a_half_written_marker_while_another_host_has_the_lock() {
    let (host, fleet) = Host::with_masters(1).await;
    let job = "a --once x --until-success";
    run(&host, &format!("{job} -- true")).await.gave(0, "");
    let who = host.run("redquorum who a --json").await.json();
    let key = who["markers"][0]["lock"].as_str().unwrap();
    let committed = who["markers"][0]["holders"][0]["token"].as_str().unwrap();
    fleet[0].run(&format!("DEL {key}")).await;
    let _holder = host.start(&format!("redquorum run {job} -- sh idle"));
    host.pid("pid").await;
    let pending = committed.strip_suffix("-kept").unwrap();
    fleet[0].run(&format!("SETEX {key} 600 {pending}")).await;
    let blocked = run(&host, &format!("{job} -q -w 0s -- true")).await;
    blocked.gave(75, "half-written");
}

#[tokio::test]
async fn the_first_notice_names_a_half_written_marker() {
    let (host, fleet) = Host::with_masters(1).await;
    run(&host, "job --once a --owner h1 -- true")
        .await
        .gave(0, "");
    let key = "{job}:once:a:run";
    let committed: String = fleet[0].ask(&format!("GET {key}")).await;
    let pending = committed.strip_suffix("-kept").unwrap();
    fleet[0].run(&format!("SETEX {key} 600 {pending}")).await;
    let _waiter = host.start("redquorum run job --once a -- true 2>err");
    host.wait_for("err", "half-written").await;
    let notices = host.read("err");
    let is_true = |line: &str| line.contains("half-written") || line.contains("answer");
    assert!(notices.lines().all(is_true), "{notices}");
}

/// While a master hangs, a run has its lock for a second before it starts.
#[tokio::test]
async fn a_run_does_not_take_its_own_lock_for_an_obstacle() {
    let (host, mut fleet) = Host::with_disks(3).await;
    fleet[2].stop();
    in_each_mode(async |job, _| {
        let ran = run(&host, &format!("{job} -- true")).await.gave(0, "");
        ran.without("held by").without("half-written");
    })
    .await;
}
