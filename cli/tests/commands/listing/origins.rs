//! Which process holds a lock, and since when.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::shell::Host;

const DIGITS: &str = "0123456789ab0f8fad5bd9cb869fa16570867728950e";

#[tokio::test]
async fn who_list_and_top_name_the_host_and_the_process() {
    let (host, _fleet) = Host::with_masters(1).await;
    let before = SystemTime::now();
    let run = host.start("redquorum run a --owner worker -- sh idle");
    host.pid("pid").await;
    let pid = run.pid().as_raw_nonzero().get();
    let name = host.run("uname -n").await.out.trim().to_owned();
    for command in ["who a", "list", "top -n 1"] {
        let ran = host.run(&format!("redquorum {command}")).await;
        ran.gave(0, &format!("pid {pid} on {name}"));
    }
    let who = host.run("redquorum who a --json").await.json();
    let top = host.run("redquorum top -n 1 --json").await.json();
    for holder in [&who["holders"][0], &top["locks"][0]["holders"][0]] {
        assert!(holder["host"] == name && holder["pid"] == pid, "{holder}");
    }
    assert_eq!(who["holders"][0]["owner"], "worker");
    let since = humantime::parse_rfc3339(who["holders"][0]["since"].as_str().unwrap()).unwrap();
    let seconds = |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap().as_secs();
    assert!((seconds(before)..=seconds(SystemTime::now())).contains(&seconds(since)));
}

#[tokio::test]
async fn a_lock_from_long_ago_is_old_at_the_first_look() {
    let (host, fleet) = Host::with_masters(1).await;
    let value = format!("[1600000000000,4711@web-1]worker:{DIGITS}");
    fleet[0].run(&format!("SETEX a 600 {value}")).await;
    let who = host.run("redquorum who a").await.gave(0, "worker has");
    who.gave(0, "pid 4711 on web-1 took it at 2020-09-13T12:26:40Z");
    let days = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_secs()
        / 86_400
        - 18_519;
    let list = host.run("redquorum list").await.gave(0, "").out;
    let shows = |days| list.contains(&format!(" {days} d "));
    assert!((days..days + 2).any(shows), "{list}");
    let top = host.run("redquorum top -n 1 --json").await.json();
    let lock = &top["locks"][0];
    assert_eq!(lock["state"], "long");
    assert!(lock["holders"][0]["age_seconds"].as_f64() > Some(1e8));
}

#[tokio::test]
async fn a_holder_that_states_no_process_has_null_fields() {
    let (host, fleet) = Host::with_masters(1).await;
    fleet[0].run(&format!("SETEX a 600 worker:{DIGITS}")).await;
    let who = host.run("redquorum who a").await;
    who.gave(0, "worker has").without("pid");
    let who = host.run("redquorum who a --json").await.json();
    for field in ["host", "pid", "since"] {
        assert!(who["holders"][0].get(field).unwrap().is_null(), "{who}");
    }
}

#[tokio::test]
async fn a_service_without_settings_is_found_as_a_holder_and_as_a_leader() {
    let (host, fleet) = Host::with_masters(3).await;
    let replicas = [
        fleet.client().await,
        fleet.client().await,
        fleet.client().await,
    ];
    let _hung = fleet.hold(replicas[0].lock("invoice")).await;
    let _leadership = replicas[1].election("worker").campaign().await.unwrap();
    let _candidate = tokio::spawn({
        let election = replicas[2].election("worker");
        async move { election.campaign().await }
    });
    let program = std::env::current_exe().unwrap();
    let program = program.file_name().unwrap().to_str().unwrap();
    let name = host.run("uname -n").await.out.trim().to_owned();
    let process = format!("pid {} on {name} took it at", std::process::id());
    for lock in ["invoice", "worker"] {
        let who = host.run(&format!("redquorum who {lock}")).await;
        who.gave(0, &format!("{program} has")).gave(0, &process);
    }
    let top = host.run("redquorum top worker -n 1 --json").await.json();
    assert_eq!(top["locks"][0]["state"], "leader");
    assert_eq!(top["locks"][0]["holders"][0]["pid"], std::process::id());
}

#[tokio::test]
async fn an_older_client_without_a_label_is_shown_and_unlocked_by_its_id() {
    let (host, fleet) = Host::with_masters(1).await;
    fleet[0].run(&format!("SETEX a 600 {DIGITS}")).await;
    let top = host.run("redquorum top -n 1 --json").await.json();
    assert_eq!(top["locks"][0]["holders"][0]["name"], "#0123456789ab");
    let unlock = "redquorum unlock a --holder '#0123456789ab' --yes";
    host.run(unlock).await.gave(0, "removed 1");
}
