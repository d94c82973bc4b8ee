//! The markers of `--once` and `--once-per`: how long they last, how they are listed, and the
//! printed commands that remove them.

use redis::cmd;

use super::run;
use crate::shell::{Host, Ran};
use crate::support::fleet::Fleet;
use crate::support::inspect::ask;
use crate::support::wait::eventually;

const FAILING: &str = "--once-per 1d -- false";

/// Runs the `unlock` command that was printed, in another directory and with these variables.
async fn paste(ran: &Ran, variables: &str) -> Ran {
    let text = format!("{}{}", ran.out, ran.err);
    let command = text[text.find("redquorum unlock").expect(&text)..].trim();
    let other = Host::with_config("key-prefix = 'other:'");
    other.write("pasted", format!("{command} --yes"));
    other.run(&format!("{variables} bash pasted")).await
}

#[tokio::test]
async fn the_command_of_a_failed_run_works_in_another_shell() {
    let (host, fleet) = Host::with_masters(1).await;
    let url = fleet[0].url();
    host.write("it's.toml", host.read("config.toml") + "key-prefix = 'f:'");
    for run in [
        "redquorum run job",
        "redquorum run job --key-prefix lock:",
        r#"redquorum run job -c "it's.toml""#,
        r#"redquorum run job -c "it's.toml" --key-prefix ''"#,
        r#"redquorum run "it's \$a *" --key-prefix='-a b' --accept-risk odd-prefix"#,
        "redquorum run 'two\nlines' --key-prefix '\t' --accept-risk odd-prefix",
        &format!("REDQUORUM_CONFIG= redquorum run job --no-quarantine -m {url}"),
        &format!("REDQUORUM_CONFIG= REDQUORUM_MASTERS={url} redquorum run job --no-quarantine"),
    ] {
        let failed = host.run(&format!("{run} {FAILING}")).await.gave(1, "");
        paste(
            &failed,
            "REDQUORUM_MASTERS=invalid REDQUORUM_KEY_PREFIX=other:",
        )
        .await
        .gave(0, "removed 1");
    }
}

#[tokio::test]
async fn the_command_of_a_failed_run_shows_no_password() {
    let fleet = Fleet::start_with(1, &["--requirepass", "hunter2"]).await;
    let address = fleet[0].addr();
    let url = format!("redis://:hunter2@{address}");
    let host = Host::new(std::slice::from_ref(&url));
    host.write("password", "hunter2");
    let fail = async |variables: &str, flags: &str| {
        let run = format!("{variables} redquorum run job {flags} {FAILING}");
        host.run(&run).await.gave(1, "").without("hunter2")
    };
    for flags in [
        "",
        &format!("-m redis://default@{address} --password-file password"),
    ] {
        paste(&fail("", flags).await, "").await.gave(0, "removed 1");
    }

    let variable = format!("REDQUORUM_MASTERS={url}");
    let failed = fail(&variable, "").await;
    paste(&failed, "").await.gave(1, "REDQUORUM_MASTERS: set");
    paste(&failed, &variable).await.gave(0, "removed 1");

    let failed = fail("", &format!("-m {url}")).await;
    paste(&failed, "").await.gave(1, "MASTER_URLS: set");
    paste(&failed, &format!("MASTER_URLS={url}"))
        .await
        .gave(0, "removed 1");
}

#[tokio::test]
async fn a_marker_is_shown_under_its_job_and_removed_only_by_its_own_name() {
    let (host, _fleet) = Host::with_masters(3).await;
    let run = async |command| {
        host.run(&format!("redquorum --key-prefix lock: {command}"))
            .await
    };
    run("run job --owner h1 --once-per 1d -- true")
        .await
        .gave(0, "");
    let unlock = run("unlock job -y").await.gave(0, "nobody has");
    run("who job").await.gave(0, "h1 has \"{job}:once:");
    run("list job --markers").await.gave(0, "{job}:once:");
    let who = run("who job --json").await.json();
    assert!(
        who["state"] == "free" && who["holders"][0].is_null(),
        "{who}"
    );
    assert_eq!(who["markers"][0]["holders"][0]["owner"], "h1");
    paste(&unlock, "").await.gave(0, "removed 1");
    run("who job").await.gave(0, "nobody has").without("once");
}

#[tokio::test]
async fn named_markers_are_summarised_and_removed_one_at_a_time() {
    let (host, _fleet) = Host::with_masters(3).await;
    let run = async |command: &str| host.run(&format!("redquorum {command}")).await;
    for hour in 10..22 {
        let job = format!("run job --owner h1 --once {hour}:00 --remember {hour}h -- true");
        run(&job).await.gave(0, "");
    }
    let who = run("who job").await.gave(0, "and 2 more");
    who.gave(0, "h1 has \"{job}:once:21%3A00:run\"")
        .without("11%3A00");
    let list = run("list").await.gave(0, "job  12");
    list.without("{job}");
    run("list job --markers")
        .await
        .gave(0, "{job}:once:10%3A00:run");
    assert_eq!(run("list --json").await.json()["locks"][0]["run"], "10:00");

    let unlock = run("unlock job -y").await.gave(0, "runs stay: 12");
    assert_eq!(unlock.out.lines().count(), 2, "{unlock:?}");
    run("unlock job --once 10:00")
        .await
        .gave(1, "not confirmed");
    run("run job --once 10:00 -- true").await.gave(75, "");
    let unlock = run("unlock job --once 10:00 -y").await;
    unlock.gave(0, "removed 1").gave(0, "runs stay: 11");
    run("run job --once 10:00 -- true").await.gave(0, "");
    run("run job --once 11:00 -- true").await.gave(75, "");
}

#[tokio::test]
async fn unlock_warns_of_a_master_that_may_keep_the_marker() {
    let (host, mut fleet) = Host::with_masters(3).await;
    for (run, is_stopped) in [("a", false), ("b", true)] {
        let job = format!("redquorum run job --once {run} -- true");
        host.run(&job).await.gave(0, "");
        eventually("all masters have the marker", async || {
            // A request that is skipped restores missing copies.
            host.run(&job).await.gave(75, "already run");
            let copies = fleet.get(format!("{{job}}:once:{run}:run")).await;
            // A slow master may have missed the run's result, so the copies can differ.
            let mut copies = copies.into_iter();
            copies.all(|copy| copy.is_some_and(|copy| copy.ends_with(b"-kept")))
        })
        .await;
        if is_stopped {
            fleet[0].stop();
        }
        let unlock = format!("redquorum unlock job --once {run} -y");
        let unlock = host.run(&unlock).await.gave(0, "removed 1");
        assert_eq!(unlock.err.contains("bring the marker back"), is_stopped);
    }
}

pub(super) const TOKEN: &str = "h1:0123456789ab0f8fad5bd9cb469fa16570867728950e";

/// Stores committed markers. The `%d` in the name counts from 1.
pub async fn store_markers(fleet: &Fleet, name: &str, count: usize) {
    let fill = "for n = 1, ARGV[2] do redis.call('SETEX', ARGV[1]:format(n), 3600, ARGV[3]) end";
    let arguments = (name, count, format!("{TOKEN}-kept"));
    for url in fleet.urls() {
        let () = ask(&url, cmd("EVAL").arg(fill).arg(0).arg(&arguments)).await;
    }
}

#[tokio::test]
async fn markers_are_summed_up_by_job_unless_each_is_asked_for() {
    let (host, fleet) = Host::with_masters(3).await;
    store_markers(&fleet, "{send}:once:%d:run", 600).await;
    store_markers(&fleet, "{tick\x1b}:once:1000:%d000", 2).await;
    store_markers(&fleet, "{order:%03d}:once:charge:run", 600).await;
    let list = host.run("redquorum list").await.gave(0, "");
    let expected = r"lock  kind  in use  waiters  time left  age  process  holders

job         markers of runs
send        600
tick\x1b    2
order:001   1
order:002   1
order:003   1
order:004   1
order:005   1
order:006   1
order:007   1
order:008   1
(592 more)  592
add --markers to show each marker
";
    assert_eq!(list.out, expected);
    assert_eq!(list.err, "");
    let one = host.run("redquorum list order:600").await;
    one.gave(0, "order:600  1\n").without("send");
    let each = host.run("redquorum list --markers").await;
    assert_eq!(each.out.matches(" marker ").count(), 1202);
    let json = host.run("redquorum list --json").await.json();
    assert_eq!(json["locks"].as_array().unwrap().len(), 1202);
}

#[tokio::test]
async fn a_lock_whose_name_resembles_a_marker_is_listed_as_a_lock() {
    let (host, _fleet) = Host::with_masters(1).await;
    for name in ["{a}:once:more", "a:once:b:run", "a}:once:b:run"] {
        let script = format!("redquorum run '{name}' --min-hold 1h -- true && redquorum list");
        host.run(&script).await.gave(0, name).without("marker");
    }
    let listed = host.run("redquorum list --json").await.json();
    let mut locks = listed["locks"].as_array().unwrap().iter();
    let lock = locks.find(|lock| lock["lock"] == "a}:once:b:run").unwrap();
    assert!(lock["run"].is_null(), "{lock}");
}

#[tokio::test]
async fn a_run_is_remembered_for_366_days_or_as_chosen() {
    let (host, _fleet) = Host::with_masters(1).await;
    for (job, flags, seconds) in [("a", "", 366.0 * 86_400.0), ("b", "--remember 2h", 7200.0)] {
        let ran = run(&host, &format!("{job} --once x {flags} -- true")).await;
        ran.gave(0, "");
        let who = host.run(&format!("redquorum who {job} --json")).await;
        let left = who.json()["markers"][0]["holders"][0]["remaining_seconds"].as_f64();
        assert!((left.unwrap() - seconds).abs() < 60.0, "{who:?}");
    }
}

#[tokio::test]
async fn who_answers_during_a_quarantine_and_a_marker_is_called_one() {
    let (host, fleet) = Host::with_disks(1).await;
    host.run("redquorum run job --once a -- true")
        .await
        .gave(0, "");
    host.run("redquorum who job")
        .await
        .gave(0, "marker of a run")
        .without("min-hold");
    host.run("redquorum list job --markers")
        .await
        .gave(0, " marker ")
        .without("min-hold");
    host.write(
        "config.toml",
        format!("masters = {:?}\nttl = '1h'", fleet.urls()),
    );
    host.run("redquorum who job")
        .await
        .gave(0, "found no holder")
        .gave(0, "in quarantine");
}
