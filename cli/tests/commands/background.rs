//! Background processes keep the lock after the program has exited. Daemons don't.

use rustix::process::{Pid, Signal, kill_process};

use crate::pty::{CTRL_C, CTRL_Z, PROMPT, Terminal};
use crate::session;
use crate::shell::Host;
use crate::support::process::is_running;
use crate::support::wait::eventually;

pub const NOTICE: &str = "the lock is kept until its background processes end";

const JOB: &str = "sh -c 'sh idle &'";

/// A signal to the job's process group misses this background process.
const JOB_WITH_SESSION: &str = "sh -c 'setsid sh idle &'";

/// Returns the background process, once `run` has said in the file `err` that it waits for it.
async fn announced(host: &Host) -> Pid {
    let worker = host.pid("pid").await;
    host.wait_for("err", NOTICE).await;
    host.wait_for("err", &format!("{worker} (sh)")).await;
    worker
}

#[tokio::test]
async fn no_job_starts_beside_a_background_process() {
    let cases = [
        ("", "sh idle &", 0),
        ("", "set -e; sh idle & false; wait", 1),
        ("--quiet", "nohup sh idle >/dev/null 2>&1 &", 0),
        ("--json", "(sleep 0.2; (sleep 0.2; sh idle &) &) &", 0),
        ("--shared", "timeout 1h sh idle &", 0),
        ("--permits 1", "exec timeout 1h sh -c 'sh idle &'", 0),
        ("--single-child", "exec setsid sh -c 'sh idle &'", 0),
        ("", "setsid sh idle &", 0),
        ("--single-child", "setsid --fork sh idle", 0),
    ];
    let check = async |(flags, script, status): (&str, &str, i32)| {
        let (host, _fleet) = Host::with_masters(1).await;
        host.write("job", script);
        let run = host.start(&format!("redquorum run a --ttl 1h {flags} -- sh job 2>err"));
        announced(&host).await;
        let rival = format!(
            "redquorum run a {} -w 0 -- true",
            flags.replace("--shared", "")
        );
        host.run(&rival).await.gave(75, "");
        host.write("stop", "");
        assert_eq!(run.status().await, Some(status), "{script}");
        host.run(&rival).await.gave(0, "");
        let err = host.read("err");
        assert_eq!(err.matches("use -o").count(), 1, "{err}");
    };
    futures::future::join_all(cases.map(check)).await;
}

/// Whether flock(1) refuses a rival beside the worker that the script leaves.
async fn flock_keeps_the_lock(flag: &str, script: &str) -> bool {
    let host = Host::new(&[]);
    host.write("job", script);
    let line = format!("chmod a+rwx .; flock {flag} lock sh job >log 2>&1");
    host.run(&line).await.gave(0, "");
    let worker = host.pid("pid").await;
    let rival = host.run("flock -n lock true").await;
    assert!(is_running(worker));
    rival.status != Some(0)
}

/// Whether the command refuses a rival beside the worker that the script leaves.
async fn run_keeps_the_lock(flag: &str, script: &str) -> bool {
    let (host, _fleet) = Host::with_masters(1).await;
    host.write("job", script);
    host.run("chmod a+rwx .").await.gave(0, "");
    let run = host.start(&format!("redquorum run a {flag} -- sh job >log 2>&1"));
    let worker = host.pid("pid").await;
    eventually("the command exits or says why not", async || {
        !is_running(run.pid()) || host.read("log").contains(NOTICE)
    })
    .await;
    let rival = host.run("redquorum run a -n -- true").await;
    assert!(is_running(worker));
    host.write("stop", "");
    assert_eq!(run.status().await, Some(0));
    assert_matches!(rival.status, Some(0 | 75));
    rival.status != Some(0)
}

/// Whether `flock` and the command keep the lock, in that order.
async fn both_keep_the_lock(flag: &str, script: &str) -> (bool, bool) {
    // A loaded machine may take long to start the worker, and until then it is like any process.
    let script = format!("{script}\nuntil [ -s pid ]; do sleep 0.01; done");
    tokio::join!(
        flock_keeps_the_lock(flag, &script),
        run_keeps_the_lock(flag, &script)
    )
}

#[tokio::test]
async fn a_script_keeps_its_lock_as_under_flock() {
    let cases = [
        ("", "sh idle &", true),
        ("", "nohup sh idle &", true),
        ("", "setsid sh idle &", true),
        ("", "setsid --fork sh idle <&- >&- 2>&-", true),
        // This is what `su -c` does.
        ("", "setsid --wait sh -c 'sh idle &'", true),
        ("", "bash detach sh idle &", false),
        ("-o", "sh idle &", false),
        ("-o", "setsid sh idle &", false),
    ];
    let check = async |(flag, script, keeps): (&str, &str, bool)| {
        let both = both_keep_the_lock(flag, script).await;
        assert_eq!(both, (keeps, keeps), "{flag} {script}");
    };
    futures::future::join_all(cases.map(check)).await;
}

#[tokio::test]
#[ignore = "needs root on Linux"]
async fn as_root_a_worker_under_su_keeps_the_lock_as_under_flock() {
    let script = "su -s /bin/sh nobody -c 'sh idle &'";
    assert_eq!(both_keep_the_lock("", script).await, (true, true));
}

/// Python's `subprocess` closes the descriptors of each child.
#[tokio::test]
async fn a_worker_that_only_closes_its_descriptors_keeps_the_lock_unlike_under_flock() {
    let script = r#"bash -c 'for fd in {3..99}; do eval "exec $fd>&-"; done; exec sh idle' &"#;
    assert_eq!(both_keep_the_lock("", script).await, (false, true));
}

#[tokio::test]
async fn the_lock_is_extended_for_many_processes_and_a_few_are_named() {
    let (host, _fleet) = Host::with_masters(3).await;
    host.write("job", "for i in $(seq 64); do sleep 100 & done");
    let run = host.start("redquorum run a -- sh job 2>err");
    host.wait_for("err", " and 59 more;").await;
    let rival = host.run("redquorum run a -w 11s -- true").await;
    rival.gave(75, "");
    run.signal(Signal::TERM);
    assert_eq!(run.status().await, Some(143));
}

#[tokio::test]
async fn a_daemon_or_the_option_close_frees_the_lock() {
    for (flag, starter) in [("", "bash detach"), ("-o", ""), ("--close", "setsid")] {
        let (host, fleet) = Host::with_masters(1).await;
        let job = format!("sh -c '{starter} sh idle >log 2>&1 &'");
        let line = format!("redquorum run a --ttl 1h {flag} -- {job}");
        host.run(&line).await.gave(0, "");
        assert_eq!(fleet[0].get("a").await, None);
        assert!(is_running(host.pid("pid").await));
    }
}

#[tokio::test]
async fn an_inner_run_that_follows_the_help_gets_the_lock_after_the_outer_one() {
    let (host, fleet) = Host::with_masters(1).await;
    let help = host.run("redquorum help run").await.out;
    let help = Vec::from_iter(help.split_whitespace()).join(" ");
    let (flag, starter) = ("-o", "env -u REDQUORUM_HELD");
    let advice = format!("give the outer command {flag}, and start the inner one with `{starter}`");
    assert_contains!(help, &advice);

    let inner = "redquorum run a -q -- sh -c 'echo ran >inner'";
    host.write("job", format!("{starter} {inner} & sh idle"));
    let outer = host.start(&format!("redquorum run a {flag} -- sh job"));
    fleet.wait_until_queued("a", 1).await;
    assert_eq!(host.read("inner"), "");
    host.write("stop", "");
    assert_eq!(outer.status().await, Some(0));
    host.wait_for("inner", "ran").await;
}

/// The zombie's parent has become a daemon, and never reaps it.
#[tokio::test]
async fn a_zombie_in_the_group_does_not_keep_the_lock() {
    let (host, fleet) = Host::with_masters(1).await;
    let daemon = "sh idle & echo $$ >daemon; exec bash detach sleep 100";
    host.write("job", format!("sh -c '{daemon}' &"));
    let run = host.start("redquorum run a --ttl 1h -- sh job 2>err");
    let (worker, daemon) = (announced(&host).await, host.pid("daemon").await);
    host.write("stop", "");
    assert_eq!(run.status().await, Some(0));
    assert_eq!(fleet[0].get("a").await, None);
    assert_contains!(host.read(&format!("/proc/{worker}/status")), "zombie");
    kill_process(daemon, Signal::KILL).unwrap();
}

#[tokio::test]
async fn the_time_limit_ends_them() {
    for job in [JOB, JOB_WITH_SESSION] {
        let (host, fleet) = Host::with_masters(1).await;
        let line = format!("redquorum run a --ttl 1h --time-limit 1s -- {job}");
        host.run(&line).await.gave(124, "--time-limit of 1s");
        assert_eq!(fleet[0].get("a").await, None);
    }
}

#[tokio::test]
async fn a_loss_ends_them() {
    for job in [JOB, JOB_WITH_SESSION] {
        let (host, fleet) = Host::with_masters(1).await;
        let run = host.start(&format!("redquorum run a --ttl 1h -- {job} 2>err"));
        let worker = announced(&host).await;
        fleet[0].wipe().await;
        assert_eq!(run.status().await, Some(74));
        assert!(!is_running(worker));
    }
}

#[tokio::test]
async fn the_watchdog_ends_them_if_the_command_is_killed_or_frozen() {
    for (signal, status) in [(Signal::KILL, None), (Signal::STOP, Some(74))] {
        let (host, _fleet) = Host::with_masters(1).await;
        let run = host.start(&format!("redquorum run a -- {JOB} 2>err"));
        let worker = announced(&host).await;
        run.signal(signal);
        eventually("the worker ends", async || !is_running(worker)).await;
        // The lease has a moment left, in which the library may still extend it.
        run.signal(Signal::CONT);
        assert_eq!(run.status().await, status);
    }
}

#[tokio::test]
async fn a_signal_cancels_them_and_the_run_is_no_success() {
    let cases = [
        (Signal::TERM, "", JOB, 143),
        (Signal::TERM, "", JOB_WITH_SESSION, 143),
        (Signal::TERM, "--single-child", JOB, 143),
        (Signal::INT, "", JOB, 130),
    ];
    for (signal, flag, job, status) in cases {
        let (host, _fleet) = Host::with_disks(1).await;
        let command = format!("redquorum run a --ttl 1h --once x --until-success {flag} --");
        let run = session::start(&host, &format!("{command} {job} 2>err"));
        let worker = announced(&host).await;
        // This signal asks for a reload, and there is no program left to get it.
        run.signal(Signal::HUP);
        run.signal(signal);
        assert_eq!(run.status().await, Some(status));
        assert!(!is_running(worker));
        assert_contains!(host.read("err"), "before its background processes had");
        host.run(&format!("{command} true")).await.gave(0, "");
    }
}

#[tokio::test]
async fn a_success_is_recorded_only_after_they_have_ended() {
    let (host, _fleet) = Host::with_disks(1).await;
    let command = "redquorum run a --once x --until-success --done-exit-code 0";
    let run = host.start(&format!("{command} -- {JOB} 2>err"));
    announced(&host).await;
    let late = format!("{command} -w 0 -- false");
    host.run(&late).await.gave(75, "has not succeeded yet");
    host.write("stop", "");
    assert_eq!(run.status().await, Some(0));
    host.run(&late).await.gave(0, "has already run");
}

#[tokio::test]
async fn on_a_terminal_ctrl_z_suspends_them_and_ctrl_c_ends_them_and_the_calling_script() {
    for (wrapper, input) in [("", ""), ("timeout 1h", ""), ("", "</dev/null")] {
        let (host, fleet) = Host::with_masters(1).await;
        let mut terminal = Terminal::open(&host).await;
        host.write("job", "echo $$ >pid; exec sleep 100");
        let run = format!("redquorum run a --ttl 1h -- {wrapper} sh -c 'sh job &' {input}");
        host.write("script", format!("{run}; exit 9"));
        terminal.send("bash script\n", NOTICE).await;
        let worker = host.pid("pid").await;
        let state = format!("/proc/{worker}/status");
        terminal.send(CTRL_Z, "suspended").await;
        host.wait_for(&state, "(stopped)").await;
        terminal.send("fg\n", "bash script").await;
        host.wait_for(&state, "(sleeping)").await;
        terminal.send(CTRL_C, "so they are ended").await;
        terminal.expect(PROMPT).await;
        terminal.send("echo status=$?\n", "status=130").await;
        assert!(!is_running(worker));
        assert_eq!(fleet[0].get("a").await, None);
    }
}
