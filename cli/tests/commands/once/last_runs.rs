//! `who` shows a job's last success and its last failure, and checks the age of the success.

use std::time::{Duration, UNIX_EPOCH};

use crate::shell::Host;
use crate::support::fleet::Fleet;

const DIGITS: &str = "0123456789ab0f8fad5bd9cb869fa16570867728950e";
const HOUR: Duration = Duration::from_secs(3_600);

/// Stores the marker of a run that began `ago`, and is remembered for 100 hours from then.
async fn store_run(fleet: &Fleet, run: &str, ago: Duration, result: &str) {
    let began = (UNIX_EPOCH.elapsed().unwrap() - ago).as_millis();
    let left = (100 * HOUR - ago).as_secs();
    let value = format!("[{began},4711@web-1,{result}]worker:{DIGITS}-kept");
    let key = format!("{{job}}:once:{run}:run");
    fleet.run(&format!("SETEX {key} {left} {value}")).await;
}

#[tokio::test]
async fn a_job_that_has_failed_on_all_hosts_is_shown_and_can_still_succeed() {
    for schedule in ["--once x", "--once-per 350d"] {
        let (host, _fleet) = Host::with_disks(3).await;
        let run = async |owner: &str, program: &str| {
            let flags = format!("{schedule} --until-success --owner {owner}");
            let command = format!("redquorum run job {flags} -- {program}");
            host.run(&command).await
        };
        for owner in ["web-1", "web-2", "web-3"] {
            run(owner, "false").await.gave(1, "");
        }
        let who = host.run("redquorum who job").await;
        let who = who.gave(0, "last failure: web-3, pid ");
        let who = who.gave(0, "has failed 3 times");
        who.gave(0, "last success: none");
        let who = host.run("redquorum who job --json").await.json();
        assert_eq!(who["last_failure"]["owner"], "web-3");
        assert_eq!(who["last_failure"]["count"], 3);
        assert!(who["last_success"].is_null(), "{who}");
        assert_eq!(who["markers"], serde_json::json!([]));
        let list = host.run("redquorum list --markers").await;
        list.gave(0, "found no locks");

        run("web-4", "true").await.gave(0, "");
        let who = host.run("redquorum who job").await;
        let who = who.gave(0, "last success: web-4, pid ");
        who.gave(0, "last failure: web-3, pid ");
    }
}

#[tokio::test]
async fn a_lock_that_is_no_job_has_no_last_runs() {
    let (host, _fleet) = Host::with_masters(1).await;
    let who = host.run("redquorum who a").await;
    who.gave(0, "nobody has").without("last ");
}

#[tokio::test]
async fn the_label_and_the_name_of_a_failed_run_stay_text() {
    let (host, _fleet) = Host::with_disks(1).await;
    let odd = r#""$(printf 'a\033[2Jb')""#;
    let run = format!("redquorum run job --once {odd} --owner {odd} --until-success -- false");
    host.run(&run).await.gave(1, "");
    for flag in ["", "--json"] {
        let who = host.run(&format!("redquorum who job {flag}")).await;
        who.gave(0, "[2Jb").without("\u{1b}");
    }
}

#[tokio::test]
async fn the_exit_status_says_whether_a_run_has_succeeded_within_a_time() {
    let (host, fleet) = Host::with_masters(3).await;
    let check = async |time: &str| {
        let command = format!("redquorum who job --succeeded-within {time}");
        host.run(&command).await
    };
    check("26h").await.gave(1, "remember no success");
    store_run(&fleet, "monday", 51 * HOUR, "succeeded").await;
    store_run(&fleet, "tuesday", 27 * HOUR, "succeeded").await;
    store_run(&fleet, "wednesday", 3 * HOUR, "failed").await;
    let late = check("26h").await.gave(1, "has not succeeded within");
    late.gave(1, r#"for "tuesday""#).gave(1, "has failed once");
    check("28h").await.gave(0, "last success: worker, pid 4711");
    check("100h").await.gave(0, "");
    check("0s").await.gave(2, "above zero");
    let json = check("26h --json").await.gave(1, "");
    let who: serde_json::Value = serde_json::from_str(&json.out).unwrap();
    assert_eq!(who["last_success"]["run"], "tuesday");
    assert_eq!(who["last_failure"]["run"], "wednesday");
}

#[tokio::test]
async fn a_time_for_which_the_runs_are_not_remembered_is_refused() {
    for (job, longest, too_long) in [
        ("--once x --remember 2h -- true", "2h", "3h"),
        ("--once-per 1d -- true", "48h", "49h"),
        ("--once-per 1d --until-success -- false", "48h", "49h"),
    ] {
        let (host, _fleet) = Host::with_disks(1).await;
        let ran = host.run(&format!("redquorum run job {job}")).await;
        let who = "redquorum who job --succeeded-within";
        let checked = host.run(&format!("{who} {longest}")).await;
        checked.gave(ran.status.unwrap(), "last success");
        let refused = host.run(&format!("{who} {too_long}")).await;
        refused.gave(65, "are remembered for only");
    }
}

#[tokio::test]
async fn the_check_fails_as_unavailable_if_the_markers_cannot_be_read() {
    let (host, fleet) = Host::with_masters(1).await;
    store_run(&fleet, "today", HOUR, "succeeded").await;
    fleet.run("ACL SETUSER default -scan").await;
    let who = host.run("redquorum who job --succeeded-within 26h").await;
    who.gave(69, "+scan");
}
