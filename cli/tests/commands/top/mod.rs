//! `top` in a pipe. When a lock gets which state is tested on given times, beside the source.

mod terminal;

use std::process::Stdio;
use std::time::{Duration, Instant};

use redquorum::{Guard, Redlock, Wait};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::ChildStdout;

use crate::once::markers::store_markers;
use crate::shell::{Host, Running};
use crate::support::client;
use crate::support::fleet::Fleet;
use crate::support::kind::Kind;
use crate::support::proxy::Flow;
use crate::support::sentinels::{GROUP, Group};
use crate::support::shards::Shards;
use crate::support::wait::{LONG_TTL, finished};

const QUICK_TOP: &str = "redquorum top --interval 100ms --stuck-after 300ms";

/// A running `top --json`.
struct Samples {
    lines: Lines<BufReader<ChildStdout>>,
    _top: Running,
}

impl Samples {
    fn start(host: &Host, options: &str) -> Self {
        let mut command = host.command(&format!("exec {QUICK_TOP} --json {options}"));
        let mut top = command.stdout(Stdio::piped()).spawn().unwrap();
        Self {
            lines: BufReader::new(top.stdout.take().unwrap()).lines(),
            _top: Running(top),
        }
    }

    async fn until(&mut self, condition: impl Fn(&Value) -> bool) -> Value {
        finished(async {
            loop {
                let line = self.lines.next_line().await.unwrap().expect("top goes on");
                println!("{line}");
                let sample = serde_json::from_str(&line).unwrap();
                if condition(&sample) {
                    return sample;
                }
            }
        })
        .await
    }
}

/// The lock with this name, or null.
fn row<'a>(sample: &'a Value, name: &str) -> &'a Value {
    let mut locks = sample["locks"].as_array().into_iter().flatten();
    locks
        .find(|lock| lock["lock"] == name)
        .unwrap_or(&Value::Null)
}

async fn process(fleet: &Fleet, owner: &str) -> Redlock {
    client::connect(client::patient(fleet.builder().owner(owner))).await
}

async fn hang(fleet: &Fleet, name: &[u8]) -> Guard {
    let redlock = process(fleet, "web-2").await;
    fleet.hold(redlock.lock(name).ttl(LONG_TTL)).await
}

#[tokio::test]
async fn every_kind_of_lock_is_shown_with_its_holder_but_no_marker() {
    let (host, fleet) = Host::with_masters(1).await;
    let redlock = process(&fleet, "web-2").await;
    let mut expected = Vec::new();
    let mut held = Vec::new();
    for kind in Kind::ALL {
        let name = format!("{kind:?}");
        let call = kind.prepare(&redlock, &name).await.auto_extend();
        if kind.has_guard() {
            held.push(call.acquire(Wait::Forever).await.unwrap());
            let is_leader = matches!(kind, Kind::Election);
            expected.push((name, if is_leader { "leader" } else { "long" }));
        } else {
            assert!(call.hold(Wait::Forever, || ()).await.unwrap());
        }
    }
    let sample = Samples::start(&host, "")
        .until(|sample| {
            expected
                .iter()
                .all(|(name, state)| row(sample, name)["state"] == *state)
        })
        .await;
    for (name, _) in &expected {
        assert_eq!(row(&sample, name)["holders"][0]["name"], "web-2");
    }
    assert!(!sample.to_string().contains(":once:"));
}

#[tokio::test]
async fn an_ordinary_lock_that_blocks_candidates_is_stuck_unless_it_is_named() {
    let (host, fleet) = Host::with_masters(1).await;
    let redlock = fleet.client().await;
    let _guard = fleet.hold(redlock.lock("scheduler").ttl(LONG_TTL)).await;
    let candidate = fleet.client().await.election("scheduler");
    tokio::spawn(async move { candidate.campaign().await });
    for (options, state) in [("", "stuck"), ("--leader other --leader sched", "leader")] {
        let is_old = |lock: &Value| lock["holders"][0]["age_seconds"].as_f64() > Some(0.3);
        let sample = Samples::start(&host, options)
            .until(|sample| is_old(&sample["locks"][0]) && sample["locks"][0]["waiters"] == 1)
            .await;
        assert_eq!(sample["locks"][0]["state"], state);
        assert_eq!(sample["locks"][0]["holders"][0]["pid"], std::process::id());
    }
}

#[tokio::test]
async fn a_leader_prefix_that_matches_no_lock_is_pointed_out() {
    let (host, fleet) = Host::with_masters(1).await;
    let _guard = hang(&fleet, b"lock:leader").await;
    for (options, matches) in [("", false), ("--key-prefix lock:", true)] {
        let mut top = host.command(&format!("{QUICK_TOP} -n 1 --leader leader {options}"));
        let output = finished(top.output()).await.unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        let note = r#"--leader "leader" matches no lock without a key prefix"#;
        assert_eq!(text.contains(note), !matches, "{text}");
        assert_eq!(text.contains("locks: 1 leader"), matches, "{text}");
    }
}

#[tokio::test]
async fn an_extension_and_a_minimum_hold_are_no_change_of_holder() {
    let (host, fleet) = Host::with_masters(1).await;
    let redlock = fleet.client().await;
    let guard = redlock
        .lock("a")
        .ttl(LONG_TTL)
        .min_hold(LONG_TTL)
        .await
        .unwrap();
    let holder = |sample: &Value| row(sample, "a")["holders"][0].clone();
    let mut top = Samples::start(&host, "");
    let sample = top
        .until(|sample| row(sample, "a")["state"] == "long")
        .await;
    assert_eq!(holder(&sample)["extended_seconds_ago"], Value::Null);

    guard.extend(2 * LONG_TTL).await.unwrap();
    top.until(|sample| holder(sample)["extended_seconds_ago"].is_number())
        .await;
    guard.release().await.unwrap();
    let sample = top
        .until(|sample| holder(sample)["state"] == "min-hold")
        .await;
    assert_eq!(row(&sample, "a")["state"], "held");
    assert_eq!(row(&sample, "a")["changes"], 0);
}

#[tokio::test]
async fn sentinel_and_cluster_show_a_stuck_lock() {
    let (group, shards) = tokio::join!(Group::start(), Shards::start(3, 0));
    let sentinels = group.sentinel_urls();
    for masters in [
        format!("sentinel = [{{ master = 'redis://{GROUP}', sentinels = {sentinels:?} }}]"),
        format!("cluster = {{ nodes = {:?}, masters = 3 }}", shards.urls()),
    ] {
        let host = Host::with_config(masters + "\nrestart-quarantine = false\nkey-prefix = 'p:'");
        let _holder = host.start("redquorum run a -q --owner web-2 -- sh idle");
        host.pid("pid").await;
        let _waiter = host.start("redquorum run a -q -- true");
        let mut top = Samples::start(&host, "");
        let sample = top
            .until(|sample| row(sample, "a")["state"] == "stuck")
            .await;
        assert_eq!(row(&sample, "a")["holders"][0]["name"], "web-2");
    }
}

#[tokio::test]
async fn it_starts_in_an_outage_and_keeps_ages_through_the_next() {
    let (host, mut fleet) = Host::with_masters(3).await;
    fleet[0].kill();
    fleet[1].kill();
    host.run("redquorum top -n 1")
        .await
        .gave(69, "NO QUORUM")
        .gave(69, "locks: unknown");
    let mut top = Samples::start(&host, "");
    top.until(|sample| sample["fault"].is_string()).await;
    fleet[0].restart().await;
    fleet[1].restart().await;
    let _hung = hang(&fleet, b"a").await;
    top.until(|sample| row(sample, "a")["state"] == "long")
        .await;

    fleet[0].kill();
    fleet[1].stop();
    let failed = top.until(|sample| sample["fault"].is_string()).await;
    assert_eq!(failed["locks"], Value::Null);
    fleet[1].cont();
    let sample = top.until(|sample| sample["fault"].is_null()).await;
    assert_eq!(row(&sample, "a")["state"], "long");
    assert_eq!(sample["masters"][0]["votes"], false);
}

#[tokio::test]
async fn it_exits_if_no_quorum_allows_scan() {
    let (host, fleet) = Host::with_masters(3).await;
    fleet[0].run("ACL SETUSER default -scan").await;
    host.run("redquorum top -n 1").await.gave(0, "locks: none");
    fleet[1].run("ACL SETUSER default -scan").await;
    host.run("redquorum top").await.gave(69, "+scan");
}

#[tokio::test]
async fn a_pipe_gets_plain_lines_until_the_count_or_until_it_is_closed() {
    let (host, fleet) = Host::with_masters(1).await;
    let _hung = hang(&fleet, b"p:a\x1b[2J\xff\n").await;
    let ran = host
        .run(&format!("TERM=xterm {QUICK_TOP} -n 3 --key-prefix p: a"))
        .await;
    let ran = ran.gave(0, "").without("\x1b");
    assert_eq!(
        ran.out.matches(r" a\x1b[2J\xff\x0a  web-2").count(),
        3,
        "{ran:?}"
    );
    assert_eq!(fleet[0].commandstats("scan").await, 3);

    let closed = format!("({QUICK_TOP}; echo status $? >&2) | head -n 1");
    assert_eq!(host.run(&closed).await.err, "status 0\n");
}

#[tokio::test]
async fn an_empty_table_says_where_it_looked() {
    let (host, fleet) = Host::with_masters(1).await;
    let _hung = hang(&fleet, b"p:a").await;
    for (options, text) in [
        ("a", r#"none starting with "a" without a key prefix"#),
        ("--key-prefix q:", r#"none under the key prefix "q:""#),
    ] {
        host.run(&format!("redquorum top -n 1 {options}"))
            .await
            .gave(0, text);
    }
}

#[tokio::test]
async fn bad_options_are_refused() {
    let host = Host::new(&[]);
    for (options, text) in [
        ("--interval 0s", "at least 100ms"),
        ("--stuck-after 5", "unit"),
        ("-n 0", "--count"),
        ("--leader ''", "--leader"),
    ] {
        host.run(&format!("redquorum top {options}"))
            .await
            .gave(2, text);
    }
}

/// A slow machine sends fewer commands, so it can't fail this.
#[tokio::test]
async fn a_big_database_is_scanned_a_fifth_of_the_time_and_its_markers_are_not_read() {
    const SCAN_TIME: Duration = Duration::from_millis(20);
    let (host, fleet) = Host::with_masters(1).await;
    store_markers(&fleet, "{job}:once:%d:run", 5_000).await;
    let proxy = fleet.proxies().await.remove(0);
    proxy.requests(Flow::Delay(SCAN_TIME));

    let start = Instant::now();
    let ran = host
        .run(&format!(
            "redquorum top --interval 100ms -n 3 -m {}",
            proxy.url()
        ))
        .await;
    let elapsed = start.elapsed();
    ran.gave(0, "locks: none");
    let scans_per_sample = fleet[0].commandstats("scan").await as u32 / 3;
    assert!(scans_per_sample >= 5);
    // No pause follows the last sample.
    assert!(
        2 * scans_per_sample * SCAN_TIME <= elapsed / 5,
        "{elapsed:?}"
    );
    assert!(fleet[0].commandstats("get").await < 500);
}

#[tokio::test]
async fn the_manual_has_all_columns_and_the_help_all_json_fields() {
    let manual = include_str!("../../../../docs/cli.md");
    let (host, fleet) = Host::with_masters(1).await;
    let _hung = hang(&fleet, b"a").await;
    let titles = |text: &str| {
        let line = text.lines().find(|line| line.starts_with("state "));
        Vec::from_iter(line.unwrap().split_whitespace()).join(" ")
    };
    assert_eq!(
        titles(&host.run("redquorum top -n 1").await.out),
        titles(manual)
    );

    let sample = host.run("redquorum top -n 1 --json").await.json();
    let help = host.run("redquorum help top").await.gave(0, "").out;
    let (_, fields) = help.split_once("JSON fields:").unwrap();
    let (fields, _) = fields.split_once("\n\n").unwrap();
    for object in [&sample, row(&sample, "a"), &row(&sample, "a")["holders"][0]] {
        for field in object.as_object().unwrap().keys() {
            assert!(fields.contains(&format!("`{field}`")), "{field}");
        }
    }
}
