//! `unlock` selects holders by the start of a lock's name, by host and by process.

use crate::pty::Terminal;
use crate::shell::Host;
use crate::support::fleet::Fleet;

const DIGITS: &str = "0123456789ab0f8fad5bd9cb869fa16570867728950e";

fn token(process: &str) -> String {
    format!("[1600000000000,{process}]worker:{DIGITS}")
}

/// Stores each lock as its process would have left it.
async fn store(fleet: &Fleet, locks: &[(&str, &str)]) {
    for (name, process) in locks {
        let value = token(process);
        fleet.run(&format!("SETEX {name} 3600 {value}")).await;
    }
}

/// The locks that `list` shows, with the number of their holders.
async fn listed(host: &Host) -> Vec<String> {
    let list = host.run("redquorum list --json").await.json();
    let locks = list["locks"].as_array().unwrap().iter();
    let describe = |lock: &serde_json::Value| {
        let holders = lock["holders"].as_array().unwrap().len();
        format!("{} {holders}", lock["lock"].as_str().unwrap())
    };
    locks.map(describe).collect()
}

const LOCKS: [(&str, &str); 5] = [
    ("a:1", "7@web-1"),
    ("a:2", "7@web-2"),
    ("b", "8@web-1"),
    ("{gpu}:permit:0", "8@web-1"),
    ("{gpu}:permit:1", "9@web-1"),
];

#[tokio::test]
async fn only_the_selected_holders_are_removed() {
    let (host, fleet) = Host::with_masters(3).await;
    for (selection, removed, left) in [
        ("--starts-with a:", 2, &["b 1", "gpu 2"][..]),
        ("--host web-1", 4, &["a:2 1"]),
        ("--host web-1 --pid 7", 1, &["a:2 1", "b 1", "gpu 2"]),
        ("--pid 8", 2, &["a:1 1", "a:2 1", "gpu 1"]),
        (
            "--starts-with a --host web-2",
            1,
            &["a:1 1", "b 1", "gpu 2"],
        ),
        ("gpu --pid 9", 1, &["a:1 1", "a:2 1", "b 1", "gpu 1"]),
        ("--host web", 0, &["a:1 1", "a:2 1", "b 1", "gpu 2"]),
        ("--all", 5, &[]),
    ] {
        store(&fleet, &LOCKS).await;
        let command = format!("redquorum unlock {selection} --yes --json");
        let ran = host.run(&command).await.gave(0, "");
        assert_eq!(ran.json()["removed"], removed, "{selection}");
        assert_eq!(listed(&host).await, left, "{selection}");
    }
}

#[tokio::test]
async fn a_bad_or_unconfirmed_selection_removes_nothing() {
    let (host, fleet) = Host::with_masters(3).await;
    store(&fleet, &LOCKS).await;
    let before = listed(&host).await;
    for (arguments, status, message) in [
        ("--yes", 2, "--all"),
        ("--starts-with '' --yes", 65, "--all"),
        ("--starts-with '' --host web-1 --yes", 65, "--all"),
        ("--host '' --yes", 65, "the host is empty"),
        ("'' --yes", 65, "the name is empty"),
        ("--host web-1 --holder= --yes", 65, "the holder is empty"),
        ("--pid x --yes", 2, "--pid"),
        (r"--pid $(printf 'a\rb') --yes", 2, r"'a\rb'"),
        ("--pid 7 --yes", 65, "web-1, web-2; add --host"),
        ("--all --host web-1 --yes", 2, "cannot be used with"),
        ("b --all --yes", 2, "cannot be used with"),
        ("b --starts-with a --yes", 2, "cannot be used with"),
        ("--host web-1 --once x --yes", 2, "<NAME>"),
        ("--starts-with a --once x --yes", 2, "--once"),
        ("b --pid 7 --yes", 65, "nothing was removed"),
        ("b --holder 8 --yes", 65, "--pid"),
        ("--host web-2", 1, r#"worker has "a:2""#),
        ("--all", 1, "not confirmed"),
    ] {
        let ran = host.run(&format!("redquorum unlock {arguments}")).await;
        ran.gave(status, message);
        assert_eq!(listed(&host).await, before, "{arguments}");
    }
}

#[tokio::test]
async fn markers_and_other_data_stay() {
    let (host, fleet) = Host::with_disks(3).await;
    for job in ["x -- true", "y --until-success -- false"] {
        host.run(&format!("redquorum run job --once {job}")).await;
    }
    store(&fleet, &[("{job}:once:pending:run", "7@web-1")]).await;
    for command in [
        "SETEX session 3600 0f8fad5bd9cb469fa16570867728950e",
        "SETEX other 3600 another-librarys-token",
        "SET setting on",
    ] {
        fleet.run(command).await;
    }
    let keys = async || std::collections::BTreeSet::from_iter(fleet[0].keys().await);
    let before = keys().await;
    store(&fleet, &LOCKS).await;
    let ran = host.run("redquorum unlock --all --yes").await;
    ran.gave(0, "removed 5 holders of 4 locks");
    assert_eq!(keys().await, before);
}

#[tokio::test]
async fn a_lock_that_is_taken_during_the_question_stays() {
    let (host, fleet) = Host::with_masters(3).await;
    store(&fleet, &LOCKS[..2]).await;
    let mut terminal = Terminal::open(&host).await;
    let question = "Unlock 2 holders of 2 locks? [y/N]";
    terminal
        .send("redquorum unlock --starts-with a:\n", question)
        .await;
    store(&fleet, &[("a:2", "9@web-3"), ("a:3", "9@web-3")]).await;
    terminal.send("y\n", "removed 1 holder of 1 lock").await;
    assert_eq!(listed(&host).await, ["a:2 1", "a:3 1"]);
}

#[tokio::test]
async fn masters_that_refuse_the_removal_give_an_error_with_the_count() {
    let (host, fleet) = Host::with_masters(1).await;
    store(&fleet, &LOCKS).await;
    fleet.run("ACL SETUSER default -@write").await;
    let ran = host.run("redquorum unlock --all --yes").await;
    ran.gave(69, "only 0 holders of 0 locks were removed");
}

/// The servers' commands stand for the time, which a test can't assert.
#[tokio::test]
async fn the_work_for_a_dead_host_grows_no_faster_than_its_locks() {
    let mut work = Vec::new();
    for count in [1_000, 10_000] {
        let (host, fleet) = Host::with_masters(3).await;
        let mut locks = redis::pipe();
        for number in 0..count {
            locks.set_ex(format!("order:{number}"), token("7@web-1"), 3_600);
        }
        for server in fleet.iter() {
            let mut connection = server.connection().await;
            locks.exec_async(&mut connection).await.unwrap();
        }
        let ran = host.run("redquorum unlock --host web-1 --yes").await;
        ran.gave(0, &format!("removed {count} holders of {count} locks"));
        let commands = fleet[0].info("stats", "total_commands_processed").await;
        work.push(commands.unwrap().parse::<u64>().unwrap());
        assert_eq!(listed(&host).await, [""; 0]);
    }
    assert!(work[1] < 11 * work[0], "{work:?}");
}
