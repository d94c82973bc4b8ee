//! The command under an interactive bash on a pseudo-terminal.

use std::fs::File;
use std::io::{Read, Write};

use nix::fcntl::OFlag;
use nix::pty::{grantpt, posix_openpt, unlockpt};

use crate::once::listing::store_markers;
use crate::session;
use crate::shell::{Host, Running};
use crate::support::process::is_running;
use crate::support::wait::{LIMIT, eventually, until};

const PROMPT: &str = "ready>";
const CTRL_C: &str = "\x03";
const CTRL_Z: &str = "\x1a";

struct Terminal {
    pty: File,
    unread: String,
    _shell: Running,
}

impl Terminal {
    async fn open(host: &Host) -> Self {
        let pty =
            posix_openpt(OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_CLOEXEC | OFlag::O_NONBLOCK)
                .unwrap();
        grantpt(&pty).and_then(|()| unlockpt(&pty)).unwrap();
        let device = rustix::pty::ptsname(&pty, Vec::new()).unwrap();
        let device = device.to_str().unwrap();
        host.write("ask", "echo asking; read word </dev/tty; echo got-$word");
        let mut terminal = Self {
            pty: std::os::fd::OwnedFd::from(pty).into(),
            unread: String::new(),
            _shell: session::start(
                host,
                &format!(
                    "env PS1='{PROMPT}' HISTFILE= bash --norc --noediting -ib <>{device} >&0 2>&0"
                ),
            ),
        };
        terminal.expect(PROMPT).await;
        terminal
    }

    async fn send(&mut self, keys: &str, expected: &str) {
        self.pty.write_all(keys.as_bytes()).unwrap();
        self.expect(expected).await;
    }

    async fn expect(&mut self, text: &str) {
        let found = until(LIMIT, async || {
            let mut bytes = [0; 4096];
            let length = self.pty.read(&mut bytes).unwrap_or(0);
            self.unread += &String::from_utf8_lossy(&bytes[..length]);
            self.unread.contains(text)
        });
        assert!(found.await, "no {text:?} in {:?}", self.unread);
        self.unread = self.unread.split_once(text).unwrap().1.to_owned();
    }

    async fn expect_status(&mut self, status: u8) {
        self.expect(PROMPT).await;
        self.send("echo status=$?\n", &format!("status={status}\r\n{PROMPT}"))
            .await;
    }
}

/// Directly, in a pipeline, from a script, and nested.
const ASKING: [&str; 5] = [
    "redquorum run a -- sh ask\n",
    "redquorum run a -- sh ask | cat\n",
    "sh -c 'redquorum run a -- sh ask; true'\n",
    "redquorum run a -- redquorum run b -- sh ask\n",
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
async fn list_shows_its_progress_on_a_terminal_and_erases_it() {
    let (host, fleet) = Host::with_masters(1).await;
    store_markers(&fleet, "{job}:once:%d:run", 2000).await;
    let mut terminal = Terminal::open(&host).await;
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
