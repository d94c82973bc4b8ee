//! `top` on a terminal.

use std::time::Duration;

use futures::future::try_join_all;
use redquorum::{Redlock, Wait};
use rustix::process::{Signal, kill_process};
use tokio::time::sleep;
use vt100::Color;

use super::{QUICK_TOP, hang, process};
use crate::pty::{CTRL_C, CTRL_Z, PROMPT, Terminal};
use crate::shell::Host;
use crate::support::wait::{LONG_TTL, eventually};

async fn open(host: &Host) -> Terminal {
    let mut terminal = Terminal::open(host).await;
    terminal.send("export TERM=xterm\n", PROMPT).await;
    terminal
}

/// The table's rows, with single spaces.
fn rows(screen: &str) -> Vec<String> {
    let table = screen.lines().skip_while(|line| !line.starts_with("state"));
    let squeeze = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ");
    table.skip(1).map(squeeze).collect()
}

async fn keep_busy(redlock: Redlock, name: &str) {
    loop {
        let _guard = redlock.lock(name).wait(Wait::Forever).await.unwrap();
        sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn a_hung_and_a_hot_lock_among_a_thousand_are_on_the_first_screen() {
    let (host, fleet) = Host::with_masters(5).await;
    let indexer = process(&fleet, "indexer").await;
    let shard = async |number| indexer.lock(format!("a{number}")).ttl(LONG_TTL).await;
    let _shards = try_join_all((0..998).map(shard)).await.unwrap();
    let web_1 = process(&fleet, "web-1").await;
    let web_2 = process(&fleet, "web-2").await;
    let _hung = web_2.lock("order").auto_extend().await.unwrap();
    for _ in 0..200 {
        tokio::spawn(keep_busy(web_2.clone(), "order"));
        tokio::spawn(keep_busy(web_1.clone(), "stock"));
    }
    let shows = |screen: &str, first: &str| {
        let rows = rows(screen);
        rows.iter().any(|row| row.starts_with("hot stock web-1")) && rows[0].starts_with(first)
    };
    let mut terminal = open(&host).await;
    terminal.send("redquorum top\n", "5 of 5 vote").await;
    terminal
        .until_screen(|screen| shows(screen, "long order web-2"))
        .await;
    tokio::spawn(keep_busy(web_1, "order"));
    terminal
        .until_screen(|screen| shows(screen, "stuck order web-2"))
        .await;
    terminal.send("q", PROMPT).await;
}

#[tokio::test]
async fn a_hung_lock_is_above_a_leader_and_shows_its_lease_in_80_columns() {
    let (host, fleet) = Host::with_masters(1).await;
    let name = "order:0f8fad5b-d9cb-469f-a165-70867728950e";
    let pod = async |id| process(&fleet, &format!("checkout-api-7d9f8b6c5d-{id}")).await;
    let hung = pod("x2k9q").await;
    let _hung = hung.lock(name).auto_extend().await.unwrap();
    tokio::spawn(keep_busy(pod("b7n4w").await, name));
    let election = pod("m5t8z").await.election("scheduler");
    let _leadership = election.campaign().await.unwrap();
    for id in ["c3v6h", "r9j2d"] {
        let candidate = pod(id).await.election("scheduler");
        tokio::spawn(async move { candidate.campaign().await });
    }
    let mut terminal = open(&host).await;
    terminal.resize(80, 24);
    terminal.send("redquorum top\n", "1 of 1 vote").await;
    terminal
        .until_screen(|screen| {
            screen.contains("extended  left")
                && matches!(&rows(screen)[..], [first, second, ..]
                    if first.starts_with("stuck order:")
                        && first.contains("x2k9q")
                        && first.contains("s ago")
                        && second.starts_with("leader scheduler"))
        })
        .await;
    terminal.send("q", PROMPT).await;
}

#[tokio::test]
async fn q_quits_but_no_escape_sequence_does() {
    let (host, _fleet) = Host::with_masters(1).await;
    let mut terminal = open(&host).await;
    // F2, with Shift in two dialects, and with Alt; then 1 on the keypad, and Alt-q.
    let keys = "\x1bOQ \x1b[1;2Q \x1bO2Q \x1b\x1bOQ \x1bOq \x1bq";
    for quit in ["q", "Q", "\x1bOQq"] {
        terminal.send("redquorum top\n", "locks: none").await;
        // After an early exit, the shell would get the rest.
        let line = format!("{keys}\ntouch early\n{quit}");
        terminal.send(&line, "").await;
        terminal.expect_status(0).await;
        assert!(!host.path("early").exists());
    }
}

#[tokio::test]
async fn every_exit_restores_the_terminal_without_waiting_for_a_sample() {
    let (host, mut fleet) = Host::with_masters(1).await;
    fleet[0].stop();
    host.write(
        "config.toml",
        host.read("config.toml") + "connect-timeout = '10m'",
    );
    host.write("top", "echo $$ > pid; exec redquorum top");
    let mut terminal = open(&host).await;
    for (keys, signal, status) in [
        ("x\x1b[Aq", None, 0),
        (CTRL_C, None, 130),
        ("", Some(Signal::TERM), 143),
        ("", Some(Signal::HUP), 129),
    ] {
        terminal.send("sh top\n", "locks: reading").await;
        assert!(terminal.screen().alternate_screen());
        terminal.send(keys, "").await;
        if let Some(signal) = signal {
            kill_process(host.pid("pid").await, signal).unwrap();
        }
        terminal.expect_status(status).await;
        assert!(terminal.is_restored(), "{status}");
    }
}

#[tokio::test]
async fn it_leaves_the_terminal_to_the_shell_until_fg() {
    let (host, fleet) = Host::with_masters(1).await;
    let mut terminal = open(&host).await;
    terminal
        .send(&format!("{QUICK_TOP}\n"), "locks: none")
        .await;
    terminal.send(CTRL_Z, PROMPT).await;
    assert!(terminal.is_restored());
    terminal.send("fg\n", "locks: none").await;
    terminal.send(CTRL_Z, PROMPT).await;

    let scans = async || fleet[0].commandstats("scan").await;
    let before = scans().await;
    terminal.send("bg\n", PROMPT).await;
    eventually("it samples", async || scans().await > before + 2).await;
    terminal.send("echo q$?\n", "q0").await;
    assert!(terminal.is_restored());
    terminal.send("fg\n", "locks: none").await;
    terminal.send("q", "").await;
    terminal.expect_status(0).await;
}

#[tokio::test]
async fn the_screen_follows_its_size_and_the_masters() {
    let (host, mut fleet) = Host::with_masters(1).await;
    let _hung = hang(&fleet, "注文\x1b[2J".as_bytes()).await;
    let has_lock = |screen: &str| screen.contains(r"long   注文\x1b[2J  web-2");
    let mut terminal = open(&host).await;
    terminal.send(&format!("{QUICK_TOP}\n"), "web-2").await;
    terminal.resize(36, 4);
    terminal
        .until_screen(|screen| has_lock(screen) && screen.contains("age\n"))
        .await;
    terminal.resize(120, 40);
    terminal
        .until_screen(|screen| screen.contains("exclusive"))
        .await;

    fleet[0].kill();
    let is_marked = |screen: &str| screen.contains("NO QUORUM") && screen.contains("STALE");
    terminal
        .until_screen(|screen| is_marked(screen) && has_lock(screen))
        .await;
    fleet[0].restart().await;
    terminal
        .until_screen(|screen| screen.contains("locks: none") && !has_lock(screen))
        .await;

    fleet[0].run("ACL SETUSER default -scan").await;
    terminal.expect_status(69).await;
    assert!(terminal.is_restored());
    assert!(terminal.screen().contents().contains("+scan"));
}

#[tokio::test]
async fn colours_and_the_live_table_are_used_only_where_they_fit() {
    let (host, fleet) = Host::with_masters(1).await;
    let _hung = hang(&fleet, b"a").await;
    let mut terminal = open(&host).await;
    for (variable, option, is_live, has_colour) in [
        ("NO_COLOR=", "", true, true),
        ("NO_COLOR=1", "", true, false),
        ("TERM=dumb", "", false, false),
        ("", "--count 9999", false, false),
        ("", "--verbose", false, false),
        ("", "--verbose 2>log", true, true),
    ] {
        let line = format!("{variable} {QUICK_TOP} {option}\n");
        terminal.send(&line, "long   a").await;
        let screen = terminal.screen();
        let is_coloured = |row| screen.cell(row, 0).unwrap().fgcolor() != Color::Default;
        assert_eq!(screen.alternate_screen(), is_live, "{line}");
        assert_eq!((0..24).any(is_coloured), has_colour, "{line}");
        terminal.send(CTRL_C, PROMPT).await;
    }
}
