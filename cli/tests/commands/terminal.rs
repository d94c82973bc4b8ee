//! The command on a pseudo-terminal, mostly under an interactive bash.

use crate::once::markers::store_markers;
use crate::pty::{CTRL_C, CTRL_Q, CTRL_S, CTRL_Z, PROMPT, Terminal};
use crate::shell::Host;
use crate::support::process::is_running;
use crate::support::wait::eventually;

/// Directly, in a pipeline, from a script, and nested.
const ASKING: [&str; 6] = [
    "redquorum run a -- sh ask\n",
    "redquorum run a -- sh ask | cat\n",
    "sh -c 'redquorum run a -- sh ask; true'\n",
    "redquorum run a -- redquorum run b -- sh ask\n",
    "redquorum run a -- redquorum run b -- sh ask | cat\n",
    "redquorum run a -- sh ask </dev/null\n",
];

#[tokio::test]
async fn a_job_reads_the_terminal_and_survives_ctrl_z() {
    let (host, _fleet) = Host::with_masters(1).await;
    let mut terminal = Terminal::open(&host).await;
    host.write(
        "ask",
        "echo asking; for i in 1 2; do read word </dev/tty; echo got-$word; done",
    );
    for line in ASKING {
        terminal.send(line, "asking").await;
        terminal.send("one\n", "got-one").await;
        terminal.send(CTRL_Z, "Stopped").await;
        terminal.expect(PROMPT).await;
        terminal.send("fg\n", "sh ask").await;
        terminal.send("two\n", "got-two").await;
        terminal.expect_status(0).await;
    }
}

#[tokio::test]
async fn others_can_use_the_terminal_beside_and_after_the_job() {
    let (host, _fleet) = Host::with_masters(1).await;
    let mut terminal = Terminal::open(&host).await;
    for line in [
        "sh -c 'redquorum run a -- true; sh ask'\n",
        "redquorum run a -- sh -c 'echo; sh idle' | (read line; sh ask; touch stop)\n",
    ] {
        terminal.send(line, "asking").await;
        terminal.send("it\n", "got-it").await;
        terminal.expect_status(0).await;
    }
    terminal
        .send("redquorum run a -- sh ask &\n", "Stopped")
        .await;
    terminal.send("fg\nit\n", "got-it").await;
}

#[tokio::test]
async fn ctrl_c_ends_the_job_and_the_calling_script() {
    let (host, fleet) = Host::with_masters(1).await;
    let mut terminal = Terminal::open(&host).await;
    host.write("job", "echo working; exec sleep 600");
    for input in ["", "</dev/null"] {
        terminal
            .send(
                &format!("bash -c 'redquorum run a -- sh job {input}; exit 9'\n"),
                "working",
            )
            .await;
        terminal.send(CTRL_C, "").await;
        terminal.expect_status(130).await;
        assert_eq!(fleet[0].get("a").await, None);
    }
}

#[tokio::test]
async fn ctrl_c_arrives_once() {
    for input in ["", "</dev/null"] {
        let (host, _fleet) = Host::with_masters(1).await;
        let mut terminal = Terminal::open(&host).await;
        host.write(
            "job",
            "trap 'n=$((n+1)); echo caught' INT; sh idle & until wait; do :; done; exit $n",
        );
        terminal
            .send(&format!("redquorum run a -- sh job {input}\n"), "")
            .await;
        host.pid("pid").await;
        terminal.send(CTRL_C, "caught").await;
        host.write("stop", "");
        terminal.expect_status(1).await;
    }
}

/// With its input redirected, the job is not in the foreground, so `run` has to pass the signal on.
#[tokio::test]
async fn a_job_learns_that_the_terminal_was_resized() {
    for input in ["", "</dev/null"] {
        let (host, _fleet) = Host::with_masters(1).await;
        let mut terminal = Terminal::open(&host).await;
        host.write("job", "trap 'echo resized' WINCH; . ./idle");
        terminal
            .send(&format!("redquorum run a -- sh job {input}\n"), "")
            .await;
        host.pid("pid").await;
        terminal.resize(100, 30);
        terminal.expect("resized").await;
        host.write("stop", "");
        terminal.expect_status(0).await;
    }
}

#[tokio::test]
async fn a_job_suspended_beyond_its_lease_never_runs_again() {
    let (host, _fleet) = Host::with_masters(1).await;
    let mut terminal = Terminal::open(&host).await;
    host.write(
        "job",
        "trap 'touch resumed' CONT TERM; echo $$ > pid; read line",
    );
    terminal.send("redquorum run a -- sh job\n", "").await;
    let pid = host.pid("pid").await;
    terminal.send(CTRL_Z, "Stopped").await;
    eventually("it is killed", async || !is_running(pid)).await;
    host.run("redquorum run a -- true").await.gave(0, "");
    terminal.send("fg\n", "the lock was lost").await;
    terminal.expect_status(74).await;
    assert!(!host.path("resumed").exists());
}

#[tokio::test]
async fn unlock_asks_and_removes_only_the_holder_that_it_showed() {
    let (host, fleet) = Host::with_masters(1).await;
    let mut terminal = Terminal::open(&host).await;
    let hold = async || {
        host.run("redquorum run a --min-hold 1h -- true")
            .await
            .gave(0, "")
    };
    hold().await;
    terminal.send("redquorum unlock a\n", "[y/N]").await;
    terminal.send("\n", "nothing was removed").await;
    terminal.expect_status(1).await;
    terminal.send("redquorum unlock a\n", "[y/N]").await;
    fleet[0].wipe().await;
    hold().await;
    terminal.send("y\n", "changed hands").await;
    terminal.send("redquorum unlock a\n", "[y/N]").await;
    terminal.send("y\n", "removed 1 holder").await;
    assert_eq!(fleet[0].get("a").await, None);
}

#[tokio::test]
async fn each_scan_shows_its_progress_on_a_terminal_and_erases_it() {
    let (host, fleet) = Host::with_masters(1).await;
    store_markers(&fleet, "{job}:once:%d:run", 2000).await;
    let mut terminal = Terminal::open(&host).await;
    for command in ["who", "unlock"] {
        let line = format!("redquorum {command} job\n");
        terminal.send(&line, "nobody has").await;
        terminal.expect("scanned about 512 keys").await;
        terminal.expect(&format!("\r{:36}\rmarker", "")).await;
        terminal.expect_status(0).await;
    }

    terminal
        .send("redquorum list\n", "scanned about 512 keys")
        .await;
    terminal.expect(&format!("\r{:36}\rlock  kind", "")).await;
    terminal.expect_status(0).await;

    terminal.send("redquorum list >out\n", "scanned").await;
    terminal.expect_status(0).await;
    assert!(host.read("out").starts_with("lock  kind"));
    terminal.send("redquorum list 2>err\n", "job  2000").await;
    terminal.expect_status(0).await;
    assert_eq!(host.read("err"), "");
    terminal
        .send("redquorum list x --json\n", "--json\r\n{")
        .await;
}

/// Unlike in the table of faults, this terminal is the job's controlling terminal.
#[tokio::test]
async fn after_ctrl_s_a_lost_lock_ends_the_job_and_ctrl_q_shows_the_prompt() {
    let (host, fleet) = Host::with_masters(1).await;
    let mut terminal = Terminal::open(&host).await;
    let line = "redquorum run a --ttl 1h --verbose -- sh idle\n";
    terminal.send(line, "").await;
    let pid = host.pid("pid").await;
    terminal.send(CTRL_S, "").await;
    fleet[0].wipe().await;
    eventually("the job ends", async || !is_running(pid)).await;
    terminal.send(CTRL_Q, "").await;
    terminal.expect_status(74).await;
}
