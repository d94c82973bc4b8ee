//! The last release's command beside the current one, on the same masters.

use crate::shell::{Host, released_command};

/// With `--until-success`, the only sign of a run under way is the tag in its label.
#[tokio::test]
#[ignore = "needs the released command: make interop"]
async fn interop_each_command_sees_the_runs_of_the_other() {
    let released = &*released_command();
    let (host, _fleet) = Host::with_masters(3).await;
    for (run, [first, second]) in [[released, "redquorum"], ["redquorum", released]]
        .into_iter()
        .enumerate()
    {
        let job = format!("run job --once {run} --until-success");
        let running = host.start(&format!("{first} {job} -- sh idle pid{run}"));
        host.pid(&format!("pid{run}")).await;
        let again = format!("{second} {job} --wait 0s --json -- true");
        host.run(&again).await.gave(75, "\"running\"");
        host.write("stop", "");
        assert_eq!(running.status().await, Some(0));
        host.run(&again).await.gave(75, "\"already_ran\"");
        std::fs::remove_file(host.path("stop")).unwrap();
    }
}

#[tokio::test]
#[ignore = "needs the released command: make interop"]
async fn interop_the_released_command_honours_and_removes_a_marker_with_a_result() {
    let released = released_command();
    let (host, _fleet) = Host::with_masters(3).await;
    for (program, status, result) in [("true", 0, "succeeded"), ("false", 1, "failed")] {
        let job = format!("run job --once x --owner web-1 -- {program}");
        host.run(&format!("redquorum {job}")).await.gave(status, "");
        let old = async |command: &str| host.run(&format!("{released} {command}")).await;
        old(&job).await.gave(75, "already run");
        let who = old("who job").await.gave(0, "marker of a run");
        who.gave(0, "web-1");
        let marker = &old("who job --json").await.json()["markers"][0];
        assert_eq!(marker["run_state"], result);
        assert_eq!(marker["holders"][0]["owner"], "web-1");
        old("unlock job --once x -y").await.gave(0, "removed 1");
    }
}

#[tokio::test]
#[ignore = "needs the released command: make interop"]
async fn interop_the_markers_of_the_released_command_have_a_state() {
    let released = released_command();
    let (host, _fleet) = Host::with_masters(3).await;
    for (job, rest, status, state) in [
        ("a", "-- true", 0, "succeeded"),
        ("b", "-- false", 1, "failed"),
        ("c", "--until-success -- true", 0, "succeeded"),
    ] {
        let run = format!("{released} run {job} --once-per 1d --owner web-1 {rest}");
        host.run(&run).await.gave(status, "");
        let who = host.run(&format!("redquorum who {job} --json")).await;
        let marker = &who.json()["markers"][0];
        assert_eq!(marker["run_state"], state);
        assert_eq!(marker["holders"][0]["owner"], "web-1");
    }
}

#[tokio::test]
#[ignore = "needs the released command: make interop"]
async fn interop_the_released_command_recognises_a_leader_and_the_name_of_a_connection() {
    let (host, fleet) = Host::with_masters(3).await;
    let redlock = crate::support::client::connect(fleet.builder().owner("web-1")).await;
    let _leadership = redlock.election("lead").campaign().await.unwrap();
    let released = released_command();
    host.run(&format!("{released} who lead"))
        .await
        .gave(0, "web-1 has")
        .gave(0, &format!("pid {}", std::process::id()));
    host.run(&format!("{released} list")).await.gave(0, "web-1");
    host.run(&format!("{released} run lead --wait 0s -- true"))
        .await
        .gave(75, "");
    host.run(&format!("{released} top -n 1 --json"))
        .await
        .gave(0, "\"state\":\"leader\"");
    host.run(&format!("{released} status"))
        .await
        .gave(0, "web-1");
    host.run(&format!("{released} run a -- redquorum status"))
        .await
        .gave(0, "version 0.0.0-");
}

#[tokio::test]
#[ignore = "needs the released command: make interop"]
async fn interop_the_released_command_ignores_the_record_of_a_failure() {
    let released = released_command();
    let (host, fleet) = Host::with_masters(3).await;
    let old = async |command: &str| host.run(&format!("{released} {command}")).await;
    for (job, schedule) in [("a", "--once x"), ("b", "--once-per 350d")] {
        fleet.run("FLUSHALL").await;
        let run = format!("run {job} {schedule} --until-success --");
        host.run(&format!("redquorum {run} false"))
            .await
            .gave(1, "");
        let who = old(&format!("who {job} --json")).await.json();
        assert_eq!(who["state"], "free");
        assert_eq!(who["markers"], serde_json::json!([]));
        old("list --markers").await.gave(0, "found no locks");
        old(&format!("unlock {job} -y")).await.gave(0, "nobody has");
        old(&format!("{run} echo ran")).await.gave(0, "ran");
        let who = host
            .run(&format!("redquorum who {job} --json"))
            .await
            .json();
        assert_eq!(who["last_success"]["count"], 1);
        assert_eq!(who["last_failure"]["count"], 1);
    }
}
