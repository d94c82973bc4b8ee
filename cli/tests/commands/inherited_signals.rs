//! `run` with signals that its caller has ignored or blocked. GNU `env` sets them up.

use rustix::process::{Signal, kill_process_group};

use crate::pty::{CTRL_C, CTRL_Z, PROMPT, Terminal};
use crate::session;
use crate::shell::Host;
use crate::support::process::is_running;
use crate::support::wait::eventually;

/// An interactive shell ignores the signals of job control in `$(…)`.
#[tokio::test]
async fn a_job_in_a_command_substitution_reads_the_terminal() {
    let (host, _fleet) = Host::with_masters(1).await;
    let mut terminal = Terminal::open(&host).await;
    host.write("line", "echo asking >&2; read word; echo $word");
    host.write("secret", "stty -echo; sh line; stty echo");
    for shell in ["", "dash -i"] {
        terminal.send(&format!("{shell}\n"), PROMPT).await;
        for command in [
            "redquorum run a -- sh line",
            "redquorum run a -- sh secret | cat",
            "redquorum run a -- redquorum run b -- sh line",
            "redquorum run a -- sh -c 'redquorum run b -- sh secret; true'",
        ] {
            let line = format!("x=$({command}); echo got-$x\n");
            terminal.send(&line, "asking").await;
            terminal.send("it\n", "got-it").await;
            terminal.expect_status(0).await;
        }
    }
}

#[tokio::test]
async fn ctrl_z_in_a_command_substitution_suspends_nothing_and_ctrl_c_ends_it() {
    let (host, _fleet) = Host::with_masters(1).await;
    let mut terminal = Terminal::open(&host).await;
    host.write(
        "job",
        "for i in 1 2; do echo asking >&2; read word; done; echo $word",
    );
    // The second program stops, because it has restored the default action.
    for program in ["sh job", "env --default-signal=TSTP sh job"] {
        let line = format!("x=$(redquorum run a -- {program} 2>err); echo got-$x\n");
        host.write("err", "");
        terminal.send(&line, "").await;
        host.wait_for("err", "asking").await;
        terminal.send(CTRL_Z, "^Z").await;
        terminal.send("one\n", "").await;
        host.wait_for("err", "asking\nasking").await;
        terminal.send(CTRL_Z, "^Z").await;
        terminal.send("two\n", "got-two").await;
        terminal.expect_status(0).await;
        assert!(!host.read("err").contains("suspended"), "{program}");
    }
    terminal
        .send("x=$(redquorum run a -- sh job)\n", "asking")
        .await;
    terminal.send("one\n", "asking").await;
    terminal.send(CTRL_C, "").await;
    terminal.expect_status(130).await;
}

#[tokio::test]
async fn a_job_in_the_background_keeps_an_ignored_sigttou() {
    let (host, _fleet) = Host::with_masters(1).await;
    let mut terminal = Terminal::open(&host).await;
    let line = "env --ignore-signal=TTOU redquorum run a -- stty echo &\n";
    terminal.send(line, "Done").await;
}

/// A shell that loses the terminal at its prompt can't read, and exits.
#[tokio::test]
async fn a_job_does_not_take_the_terminal_from_a_line_editor() {
    let (host, _fleet) = Host::with_masters(1).await;
    let mut terminal = Terminal::open(&host).await;
    terminal.send("set -o emacs\n", PROMPT).await;
    host.write("job", "sh idle; redquorum run a -- sh ask");
    terminal.send("x=$(sh job >out 2>&1 &)\n", PROMPT).await;
    host.write("stop", "");
    host.wait_for("out", "got-\n").await;
    terminal.send("echo $((6 * 7))\n", "42").await;
}

#[tokio::test]
async fn an_ignored_signal_does_not_cancel_the_job() {
    for (name, signal) in [("INT", Signal::INT), ("TERM", Signal::TERM)] {
        let (host, _fleet) = Host::with_masters(1).await;
        host.write("daemon", "while [ -e daemon ]; do sleep 0.1; done");
        host.write(
            "job",
            "trap 'echo seen >got' WINCH; bash detach sh daemon & echo $! >started; . ./idle",
        );
        let line = format!("env --ignore-signal={name} redquorum run a -- sh job >log 2>&1");
        let run = session::start(&host, &line);
        host.pid("pid").await;
        kill_process_group(run.pid(), signal).unwrap();
        // Once the job has the second signal, `run` has dealt with the first.
        run.signal(Signal::WINCH);
        host.wait_for("got", "seen").await;
        host.write("stop", "");
        assert_eq!(run.status().await, Some(0));
        assert!(is_running(host.pid("started").await), "{name}");
    }
}

#[tokio::test]
async fn the_status_is_kept_and_a_loss_ends_the_job_whatever_is_ignored_or_blocked() {
    for all in ["--ignore-signal", "--block-signal"] {
        let (host, fleet) = Host::with_masters(1).await;
        let run = format!("env {all} redquorum run a --ttl 1h --");
        host.run(&format!("{run} sh -c 'exit 7'")).await.gave(7, "");
        let run = host.start(&format!("{run} sh idle 2>err"));
        let pid = host.pid("pid").await;
        fleet[0].wipe().await;
        assert_eq!(run.status().await, Some(74));
        assert!(!is_running(pid), "{all}");
    }
}

/// Without the signal, `run` would notice an exit or a stop only at its next poll.
#[tokio::test]
async fn run_unblocks_sigchld() {
    let (host, _fleet) = Host::with_masters(1).await;
    let run = host.start("env --block-signal=CHLD redquorum run a -- sh idle");
    host.pid("pid").await;
    eventually("SIGCHLD is unblocked", async || {
        let status = host.read(&format!("/proc/{}/status", run.pid()));
        let mask = status.lines().find_map(|line| line.strip_prefix("SigBlk:"));
        let mask = u128::from_str_radix(mask.unwrap().trim(), 16).unwrap();
        mask & (1 << (Signal::CHILD.as_raw() - 1)) == 0
    })
    .await;
}
