//! Fencing tokens of several processes, on real masters (S16). While it holds the lock,
//! each appends its token to one file: the order there is that of the owners.

use std::collections::HashSet;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use redquorum::{Redlock, Wait};

use crate::support::client::cold;
use crate::support::fleet::Fleet;
use crate::support::process::{self, Process};
use crate::support::wait::eventually;

pub(super) const TTL: Duration = Duration::from_millis(500);
const PROCESSES: usize = 4;

/// Not a test: a process that takes the lock until its parent says that it is over.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by the tests of several processes"]
async fn owner_that_counts() {
    let Some((masters, tokens)) = process::argument::<(Vec<String>, PathBuf)>() else {
        return;
    };
    let builder = Redlock::builder().masters(masters).ttl(TTL);
    let redlock = cold(support::pin_timeout(builder).wait(Wait::Forever));
    let mut file = OpenOptions::new().append(true).open(&tokens).unwrap();
    while !is_over(&tokens) {
        let lock = redlock.lock("a").fenced().await.unwrap();
        let token = lock.fencing_token();
        file.write_all(format!("{token}\n").as_bytes()).unwrap();
        if !lock.is_valid() {
            // It may have been another's before it was written down.
            file.write_all(format!("not {token}\n").as_bytes()).unwrap();
        }
        // What was lost meanwhile can't be released.
        let _ = lock.release().await;
    }
}

/// Where the parent says that it is over.
fn is_over(tokens: &Path) -> bool {
    tokens.with_extension("over").exists()
}

/// Several processes that write their tokens to one file.
struct TokenWriters {
    dir: tempfile::TempDir,
    processes: Vec<Process>,
}

impl TokenWriters {
    fn start(fleet: &Fleet) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let tokens = dir.path().join("tokens");
        std::fs::write(&tokens, "").unwrap();
        let argument = (fleet.urls(), tokens);
        let processes = (0..PROCESSES)
            .map(|_| Process::test("fencing::processes::owner_that_counts", &argument));
        Self {
            processes: processes.collect(),
            dir,
        }
    }

    fn written(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("tokens")).unwrap()
    }

    /// Those that were written down while the lock was held.
    fn tokens(&self) -> Vec<u64> {
        let text = self.written();
        let late = late(&text);
        let in_time = |line: &&str| !line.starts_with("not ") && !late.contains(line);
        let tokens = text.lines().filter(in_time);
        tokens.map(|line| line.parse().unwrap()).collect()
    }

    /// Waits until there are this many more tokens.
    async fn go_on(&self, more: usize) {
        let before = self.tokens().len();
        eventually("it goes on", async || self.tokens().len() >= before + more).await;
    }

    fn over(&self) {
        std::fs::write(self.dir.path().join("tokens.over"), "").unwrap();
    }

    /// Waits for the processes' ends.
    async fn end(&mut self) {
        for process in &mut self.processes {
            assert!(process.wait().await.success());
        }
    }
}

/// The tokens that were written down after their lease, by a process that was held up.
fn late(text: &str) -> HashSet<&str> {
    let lines = text.lines();
    lines.filter_map(|line| line.strip_prefix("not ")).collect()
}

fn assert_increasing(tokens: &[u64]) {
    for pair in tokens.windows(2) {
        assert!(pair[0] < pair[1], "{} before {}", pair[0], pair[1]);
    }
}

/// How often tokens went on by the clocks of masters that had lost their counters: they
/// skip, in microseconds, all of the quarantine, which is a TTL.
fn skips(tokens: &[u64]) -> usize {
    let quarantine = TTL.as_micros() as u64;
    let skips = |pair: &&[u64]| pair[1].saturating_sub(pair[0]) >= quarantine;
    tokens.windows(2).filter(skips).count()
}

/// With the restart quarantine: masters that were killed have lost their counters,
/// once all five of them together.
#[tokio::test]
async fn s16_tokens_of_four_processes_increase_while_masters_come_back_empty() {
    let mut fleet = Fleet::start(5).await;
    let mut writers = TokenWriters::start(&fleet);
    writers.go_on(100).await;
    for turn in 0..6 {
        let some = [turn % 5, (turn + 2) % 5];
        for master in some {
            fleet[master].kill();
        }
        writers.go_on(20).await;
        for master in some {
            fleet[master].restart().await;
        }
        writers.go_on(20).await;
        if turn == 3 {
            fleet.restart().await;
            writers.go_on(20).await;
        }
    }
    writers.over();
    writers.end().await;
    let tokens = writers.tokens();
    assert_increasing(&tokens);
    assert!(skips(&tokens) > 0, "no counter was lost");
}
