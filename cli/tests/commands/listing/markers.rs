//! For which period a marker is, and how its run has ended.

use crate::once::markers::store_markers;
use crate::shell::Host;

async fn assert_state(host: &Host, job: &str, state: &str) {
    for command in [format!("who {job}"), format!("list {job} --markers")] {
        let ran = host.run(&format!("redquorum {command}")).await;
        ran.gave(0, &format!("({state}"));
    }
    let who = host.run(&format!("redquorum who {job} --json")).await;
    assert_eq!(who.json()["markers"][0]["run_state"], state);
}

#[tokio::test]
async fn a_success_and_a_failure_look_different() {
    let (host, _fleet) = Host::with_masters(3).await;
    for (job, rest, status, state) in [
        ("a", "--once-per 1d -- true", 0, "succeeded"),
        ("b", "--once-per 1d -- false", 1, "failed"),
        ("c", "--once x --until-success -- true", 0, "succeeded"),
        ("d", "--once x --time-limit 1ms -- sh idle", 124, "failed"),
    ] {
        let run = format!("redquorum run {job} {rest}");
        host.run(&run).await.gave(status, "");
        assert_state(&host, job, state).await;
    }
}

#[tokio::test]
async fn a_run_that_goes_on_has_only_started() {
    let (host, _fleet) = Host::with_masters(1).await;
    let run = host.start("redquorum run job --once x -- sh idle 2>err");
    host.pid("pid").await;
    assert_state(&host, "job", "started").await;
    host.write("stop", "");
    assert_eq!(run.status().await, Some(0));
    assert_state(&host, "job", "succeeded").await;
}

#[tokio::test]
async fn a_failed_run_still_reports_that_its_lock_was_lost() {
    let (host, fleet) = Host::with_masters(1).await;
    // Without tracking, only the release notices the loss.
    fleet[0].run("ACL SETUSER default -client|tracking").await;
    let job = "sh -c 'redquorum unlock job -y; false'";
    let run = format!("redquorum run job --once x --ttl 1h -- {job}");
    host.run(&run).await.gave(1, "lost before its release");
}

#[tokio::test]
async fn a_period_is_shown_as_a_date() {
    let (host, fleet) = Host::with_masters(1).await;
    store_markers(&fleet, "{job}:once:86400000:1799107200000", 1).await;
    for command in ["who job", "list --markers"] {
        let ran = host.run(&format!("redquorum {command}")).await;
        let period = "the period from 2027-01-05T00:00:00Z to 2027-01-06T00:00:00Z";
        ran.gave(0, &format!("started in {period}"));
    }
    let marker = &host.run("redquorum list --json").await.json()["locks"][0];
    assert_eq!(marker["period_start"], "2027-01-05T00:00:00Z");
    assert_eq!(marker["period_seconds"], 86_400.0);

    store_markers(&fleet, "{far}:once:1:18446744073709551615", 1).await;
    host.run("redquorum who far").await.gave(0, "(started)");
}

#[tokio::test]
async fn a_marker_of_until_success_without_a_result_is_a_success() {
    let (host, fleet) = Host::with_masters(1).await;
    let value = "h1#5f0c81d2-1798235000:0123456789ab0f8fad5bd9cb869fa16570867728950e-kept";
    let set = format!("SETEX {{job}}:once:x:run 600 {value}");
    fleet[0].run(&set).await;
    assert_state(&host, "job", "succeeded").await;
}

/// One master was down while the marker of a failed run was freed, and the job ran again.
#[tokio::test]
async fn of_two_runs_the_later_one_is_shown() {
    for stale in 0..3 {
        let (host, fleet) = Host::with_masters(3).await;
        for master in 0..3 {
            let origin = if master == stale {
                "[1799107200000,11@h1,failed]"
            } else {
                "[1799107260000,22@h1,succeeded]"
            };
            let value = format!("{origin}h1:0123456789ab0f8fad5bd9cb869fa16570867728950e-kept");
            let set = format!("SETEX {{job}}:once:x:run 600 {value}");
            fleet[master].run(&set).await;
        }
        let listed = host.run("redquorum list --markers").await;
        listed.gave(0, "pid 22 on h1  h1 (succeeded");
    }
}
