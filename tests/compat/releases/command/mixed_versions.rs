//! Released commands beside the current one, on the same masters.

use crate::shell::{Host, released_command};

/// With `--until-success`, the only sign of a run under way is the tag in its label.
#[tokio::test]
#[ignore = "needs the released command: make interop"]
async fn interop_each_command_sees_the_runs_of_the_other() {
    for release in [
        "544a5b4", "2b4c90b", "5e6e89e", "2472fb6", "261324a", "b55eb54", "8e8ae70",
    ] {
        see_the_runs_of_each_other(&released_command(release)).await;
    }
}

async fn see_the_runs_of_each_other(released: &str) {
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
async fn interop_released_commands_read_the_token_of_a_leader() {
    let (host, fleet) = Host::with_masters(3).await;
    let redlock = crate::support::client::connect(fleet.builder().owner("web-1")).await;
    let _leadership = redlock.election("lead").campaign().await.unwrap();
    for release in [
        "ca9a13c", "544a5b4", "2b4c90b", "5e6e89e", "2472fb6", "261324a", "b55eb54", "8e8ae70",
    ] {
        let released = released_command(release);
        host.run(&format!("{released} who lead"))
            .await
            .gave(0, "web-1");
        host.run(&format!("{released} list")).await.gave(0, "web-1");
        host.run(&format!("{released} run lead --wait 0s -- true"))
            .await
            .gave(75, "");
    }
}

#[tokio::test]
#[ignore = "needs the released command: make interop"]
async fn interop_the_released_command_recognises_a_leader_and_the_name_of_a_connection() {
    let (host, fleet) = Host::with_masters(3).await;
    let redlock = crate::support::client::connect(fleet.builder().owner("web-1")).await;
    let _leadership = redlock.election("lead").campaign().await.unwrap();
    let released = released_command("2472fb6");
    host.run(&format!("{released} top -n 1 --json"))
        .await
        .gave(0, "\"state\":\"leader\"");
    host.run(&format!("{released} status"))
        .await
        .gave(0, "web-1");
    host.run(&format!("{released} run a -- redquorum status"))
        .await
        .gave(0, "version 0.0.0-2472fb6");
}

#[tokio::test]
#[ignore = "needs the released command: make interop"]
async fn interop_a_released_client_counts_as_unknown() {
    let (host, _fleet) = Host::with_masters(1).await;
    let released = released_command("5e6e89e");
    let ran = host
        .run(&format!("{released} run a -- redquorum status"))
        .await;
    ran.gave(0, "or of other programs: 1\n").without("warning");
}
