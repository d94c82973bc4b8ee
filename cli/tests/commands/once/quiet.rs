//! `--quiet` reports a job that is blocked or not recorded, and is silent about an ordinary skip.

use futures::future::join_all;

use super::{MODES, in_each_mode, run};
use crate::shell::{APPEND_ONLY, Host};
use crate::support::fleet::Fleet;

#[tokio::test]
async fn a_success_that_is_not_recorded_is_reported_despite_quiet() {
    join_all(["", "--json"].map(async |format| {
        let (host, fleet) = Host::with_masters(1).await;
        let program = format!("sh -c 'kill -9 {}'", fleet[0].pid());
        let job = format!("job --once a --until-success -q {format} -- {program}");
        run(&host, &job).await.gave(0, "may run again");
    }))
    .await;
}

#[tokio::test]
async fn quiet_reports_a_job_that_an_earlier_run_blocks() {
    let (host, fleet) = Host::with_masters(3).await;
    in_each_mode(async |job, name| {
        let earlier = job.replace("a:%3A", "earlier").replace("350d", "349d");
        let _hung = host.start(&format!(
            "redquorum run {earlier} --owner h1 -- sh idle {name}"
        ));
        host.pid(name).await;
        let _waiter = host.start(&format!("redquorum run {job} -q -- true 2>{name}.err"));
        let [plain, json] =
            ["-w 0s", "-w 1s --json"].map(|flags| format!("{job} -q {flags} -- true"));
        let (plain, json) = tokio::join!(run(&host, &plain), run(&host, &json));
        plain.gave(75, "an earlier run on h1 still holds");
        assert_eq!(json.gave(75, "").json()["reason"], "blocked");
        let text = "an earlier run on h1 still holds";
        host.wait_for(&format!("{name}.err"), text).await;
    })
    .await;
    // The commands poll their own few keys, and not the 1 024 permits that a semaphore of that name
    // could have.
    let reads = fleet[0].commandstats("pttl").await;
    assert!((1..10_000).contains(&reads), "{reads}");
}

#[tokio::test]
async fn quiet_reports_a_run_for_the_same_name_that_began_long_ago() {
    let (host, fleet) = Host::with_masters(1).await;
    let job = "job --once a --until-success --owner h1";
    let value = format!("{job} -- redis-cli -u {} get job", fleet[0].url());
    let value = run(&host, &value).await.gave(0, "h1#").out;
    let unlock = host.run("redquorum unlock job --once a -y").await;
    unlock.gave(0, "removed 1");
    let (start, rest) = value.trim().split_once('-').unwrap();
    let (seconds, token) = rest.split_once(':').unwrap();
    for (age, reason) in [(60, "running"), (3600, "blocked")] {
        let began = seconds.parse::<u64>().unwrap() - age;
        let held = format!("SETEX job 600 {start}-{began}:{token}");
        fleet[0].run(&held).await;
        let ran = run(&host, &format!("{job} -w 0s --json -- true")).await;
        assert_eq!(ran.gave(75, "").json()["reason"], reason);
    }
}

#[tokio::test]
async fn quiet_hosts_that_lose_a_simultaneous_start_are_silent() {
    for has_hung_master in [false, true] {
        let mut fleet = Fleet::start_with(3, APPEND_ONLY).await;
        if has_hung_master {
            fleet[2].stop();
        }
        for mode in [MODES[1], MODES[2]] {
            let host = Host::new(&fleet.urls());
            // The run outlasts all other hosts.
            let name = mode.len();
            let line = format!(
                "redquorum run job{name} {mode} -w 0s -q -- sh idle; status=$?; echo >> ended; exit $status"
            );
            let stop = async {
                host.wait_for("ended", &"\n".repeat(9)).await;
                host.write("stop", "");
            };
            let (all, ()) = tokio::join!(join_all((0..10).map(|_| host.run(&line))), stop);
            let with = |status| all.iter().filter(|ran| ran.status == Some(status)).count();
            assert_eq!((with(0), with(75)), (1, 9), "{all:#?}");
            assert!(all.iter().all(|ran| ran.err.is_empty()), "{all:#?}");
        }
    }
}

#[tokio::test]
async fn quiet_waiters_for_the_result_of_a_run_are_silent() {
    let (host, _fleet) = Host::with_masters(3).await;
    let owner = "é".repeat(32);
    let job = format!("redquorum run job --once a --until-success --owner {owner}");
    let first = host.start(&format!("{job} -- sh idle"));
    host.pid("pid").await;
    let who = host.run("redquorum who job").await;
    who.gave(0, "éé has").without("#");
    let waiter = host.start(&format!("{job} -q -- true 2>err"));
    // Long enough for the waiter to have reported a block.
    let limited = host.run(&format!("{job} -q -w 4s -- true")).await;
    assert_eq!(limited.gave(75, "").err, "");
    host.write("stop", "");
    assert_eq!(first.status().await, Some(0));
    assert_eq!(waiter.status().await, Some(75));
    assert_eq!(host.read("err"), "");
}

#[tokio::test]
async fn quiet_does_not_hide_that_a_key_may_be_no_lock() {
    let (host, fleet) = Host::with_masters(1).await;
    fleet.run("SETEX cart 600 private").await;
    host.run("redquorum run cart --once-per 1h -q -w 0s -- true")
        .await
        .gave(75, "another library")
        .without("private");
}
