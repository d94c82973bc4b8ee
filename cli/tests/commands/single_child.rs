//! `--single-child` lets a program stop its own workers, also under the sample unit for systemd.

use rustix::process::{Signal, kill_process};

use crate::pty::{CTRL_BACKSLASH, CTRL_C, Terminal};
use crate::session;
use crate::shell::{Host, quoted};
use crate::support::fleet::Fleet;
use crate::support::process::is_running;
use crate::support::wait::eventually;

/// A program that notes each signal in `got`, and exits only after its worker has. The `trap` before
/// the worker undoes the shell's ignoring of two signals in a background command.
const POOL: &str = r#"#!/usr/bin/env bash
for signal in HUP INT QUIT TERM USR1 USR2; do trap "echo $signal >>got" $signal; done
echo $PPID >supervisor
(trap - INT QUIT; exec sh task worker) &
. ./idle program
wait
"#;

/// A host with the program `./pool`. Any signal kills its worker, which otherwise finishes its task
/// when `stop` appears, and then writes `done`.
async fn host_with_pool() -> (Host, Fleet) {
    let (host, fleet) = Host::with_masters(1).await;
    host.write("script", POOL);
    host.write("task", ". ./idle; echo >done");
    host.run("cp script pool; chmod +x pool").await.gave(0, "");
    (host, fleet)
}

#[tokio::test]
async fn a_worker_finishes_its_task_only_with_the_option() {
    for (signal, name) in [(Signal::TERM, "TERM\n"), (Signal::INT, "INT\n")] {
        for (option, finishes) in [("", false), ("--single-child", true)] {
            let (host, fleet) = host_with_pool().await;
            let command = format!("redquorum run a --ttl 1h {option} -- ./pool 2>err");
            let run = session::start(&host, &command);
            let worker = host.pid("worker").await;
            run.signal(signal);
            host.wait_for("got", name).await;
            if !finishes {
                eventually("the worker dies", async || !is_running(worker)).await;
            }
            host.write("stop", "");
            assert_eq!(run.status().await, Some(0));
            assert_eq!(host.path("done").exists(), finishes, "{option} {name}");
            assert_eq!(host.read("got"), name);
            assert_eq!(fleet[0].get("a").await, None);
        }
    }
}

#[tokio::test]
async fn the_lock_is_extended_for_as_long_as_the_program_takes_to_stop() {
    let (host, _fleet) = host_with_pool().await;
    let run = host.start("redquorum run a --single-child -- ./pool");
    host.pid("worker").await;
    run.signal(Signal::TERM);
    host.wait_for("got", "TERM").await;
    // This wait outlasts both the TTL and the time that leftover processes get before SIGKILL.
    host.run("redquorum run a -w 12s -- true")
        .await
        .gave(75, "");
    host.write("stop", "");
    assert_eq!(run.status().await, Some(0));
    assert!(host.path("done").exists());
}

#[tokio::test]
async fn a_loss_ends_every_process_even_while_the_program_is_stopping() {
    let (host, fleet) = host_with_pool().await;
    let run = host.start("redquorum run a --ttl 1h --single-child -- ./pool 2>err");
    let pids = [host.pid("program").await, host.pid("worker").await];
    run.signal(Signal::TERM);
    host.wait_for("got", "TERM").await;
    assert!(pids.into_iter().all(is_running));
    fleet[0].wipe().await;
    assert_eq!(run.status().await, Some(74));
    assert!(!pids.into_iter().any(is_running));
}

/// `Host::run` reads the job's output to its end, so it returns only if no process is left.
#[tokio::test]
async fn the_time_limit_ends_every_process() {
    let (host, _fleet) = Host::with_masters(1).await;
    let job = "sh -c 'sh idle worker & sh idle'";
    let flags = "--ttl 1h --single-child --once x --time-limit 1s";
    let ran = host.run(&format!("redquorum run a {flags} -- {job}")).await;
    ran.gave(124, "the job reached its --time-limit of 1s");
}

#[tokio::test]
async fn a_worker_that_the_program_leaves_gets_sigterm_and_ends_under_the_lock() {
    for (trap, status) in [("", 143), ("trap 'exit 0' TERM;", 0)] {
        let (host, fleet) = Host::with_masters(1).await;
        host.write("slow", "trap 'sh idle cleaning; exit' TERM; . ./idle");
        host.write("job", format!("{trap} sh slow worker & . ./idle"));
        let run = host.start("redquorum run a --ttl 1h --single-child -- sh job 2>err");
        let worker = host.pid("worker").await;
        run.signal(Signal::TERM);
        host.pid("cleaning").await;
        assert!(fleet[0].get("a").await.is_some());
        host.write("stop", "");
        assert_eq!(run.status().await, Some(status));
        assert!(!is_running(worker));
        assert_eq!(fleet[0].get("a").await, None);
    }
}

#[tokio::test]
async fn a_log_filter_gets_the_last_lines_of_a_daemon_that_fails() {
    for (flag, end, status) in [("--single-child", "exit 1", 1), ("", "kill -9 $$", 137)] {
        let (host, _fleet) = Host::with_masters(1).await;
        host.write("daemon", format!("seq 30; {end}"));
        // The filter begins to read only when `run` has reaped the daemon.
        let filter = "while kill -0 $$ 2>/dev/null; do sleep 0.01; done; exec cat >log";
        host.write("job", format!("exec sh daemon > >({filter})"));
        let line = format!("redquorum run a {flag} -- bash job");
        host.run(&line).await.gave(status, "");
        assert_eq!(host.read("log").lines().count(), 30, "{flag}");
    }
}

/// With its input redirected, the job is not in the foreground, so the keys signal only `run`.
#[tokio::test]
async fn on_a_terminal_each_forwarded_signal_reaches_only_the_program() {
    let (host, _fleet) = host_with_pool().await;
    let mut terminal = Terminal::open(&host).await;
    let line = "redquorum run a --single-child -- ./pool </dev/null\n";
    terminal.send(line, "").await;
    host.pid("worker").await;
    for (key, name) in [(CTRL_C, "INT"), (CTRL_BACKSLASH, "QUIT")] {
        terminal.send(key, "").await;
        host.wait_for("got", name).await;
    }
    for (signal, name) in [
        (Signal::HUP, "HUP"),
        (Signal::USR1, "USR1"),
        (Signal::USR2, "USR2"),
        (Signal::TERM, "TERM"),
    ] {
        kill_process(host.pid("supervisor").await, signal).unwrap();
        host.wait_for("got", name).await;
    }
    host.write("stop", "");
    terminal.expect_status(0).await;
    assert!(host.path("done").exists());
    assert_eq!(host.read("got"), "INT\nQUIT\nHUP\nUSR1\nUSR2\nTERM\n");
}

/// The sample unit, with this host's paths.
fn unit(host: &Host) -> String {
    let command = quoted(env!("CARGO_BIN_EXE_redquorum"));
    include_str!("../../../docs/samples/worker.service")
        .replace("/usr/local/bin/redquorum", &command)
        .replace("/opt/app/venv/bin/celery", &quoted(host.path("pool")))
        .replace("/etc/redquorum.toml", "config.toml")
}

fn setting<'a>(unit: &'a str, key: &str) -> Option<&'a str> {
    unit.lines()
        .find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}

#[tokio::test]
async fn stopping_the_unit_lets_a_task_finish_and_is_no_failure_on_a_standby() {
    let (host, fleet) = host_with_pool().await;
    let unit = unit(&host);
    let [variables, command] = ["Environment", "ExecStart"].map(|key| setting(&unit, key).unwrap());
    let start = || host.start(&format!("env -u REDQUORUM_CONFIG {variables} {command}"));
    let active = start();
    let job = [host.pid("program").await, host.pid("worker").await];

    let standby = start();
    fleet.wait_until_queued("worker", 1).await;
    standby.signal(Signal::TERM);
    let status = standby.status().await.unwrap().to_string();
    assert_eq!(setting(&unit, "SuccessExitStatus"), Some(status.as_str()));

    // As in systemd.kill(5): SIGTERM and then SIGCONT, to the processes that `KillMode` selects.
    let mut pids = vec![active.pid()];
    match setting(&unit, "KillMode") {
        Some("mixed") => {}
        None | Some("control-group") => pids.extend(job),
        Some(mode) => panic!("KillMode={mode} can leave processes behind"),
    }
    for pid in pids {
        kill_process(pid, Signal::TERM).unwrap();
        kill_process(pid, Signal::CONT).unwrap();
    }
    host.wait_for("got", "TERM").await;
    assert!(fleet[0].get("worker").await.is_some());
    host.write("stop", "");
    assert_eq!(active.status().await, Some(0));
    assert!(host.path("done").exists());
    assert_eq!(host.read("got"), "TERM\n");
    assert!(!job.into_iter().any(is_running));
    assert_eq!(fleet[0].get("worker").await, None);
}

/// systemd stops units in the reverse order of their start.
#[test]
fn the_unit_stops_before_a_redis_on_the_same_host() {
    let unit = include_str!("../../../docs/samples/worker.service");
    let mut earlier = setting(unit, "After").unwrap().split(' ');
    assert!(earlier.any(|unit| unit == "redis-server.service"));
}

#[tokio::test]
#[ignore = "needs systemd-analyze"]
async fn sample_unit_is_valid_for_systemd() {
    let (host, _fleet) = host_with_pool().await;
    host.write("worker.service", unit(&host));
    // A misspelt setting causes only a warning, which names the file.
    let ran = host.run("systemd-analyze verify ./worker.service").await;
    ran.gave(0, "").without("worker.service");
}
