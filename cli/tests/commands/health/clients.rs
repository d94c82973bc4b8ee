//! What `status` says about the connected clients, and about those that disagree.

use std::process;
use std::time::Duration;

use redquorum::{Builder, Redlock};
use serde_json::{Value, json};

use crate::shell::Host;
use crate::support::client;
use crate::support::fleet::Fleet;
use crate::support::sentinels::{GROUP, Group};
use crate::support::shards::Shards;

const TWO_HOLDERS: &str = "a lock can get two holders, because";

/// A host whose command has default settings, the prefix `lock:`, and these masters.
fn operator(masters: &str) -> Host {
    Host::with_config(format!("key-prefix = 'lock:'\n{masters}"))
}

fn service(owner: &str) -> Builder {
    Redlock::builder().key_prefix("lock:").owner(owner)
}

/// Connects without waiting for the quarantine, which no test here needs.
async fn connect(builder: Builder) -> Redlock {
    let redlock = client::cold(builder);
    client::until_health(&redlock, |states| {
        states.masters().iter().all(|master| master.connected)
    })
    .await;
    redlock
}

/// The lines of `status` from its list of clients to the summary, without this process's id.
async fn clients(host: &Host) -> Vec<String> {
    let ran = host.run("redquorum status").await;
    let out = ran.out.replace(&format!(" (pid {})", process::id()), "");
    let lines = out.lines().skip_while(|line| !line.starts_with("clients:"));
    let mut lines: Vec<_> = lines.map(str::to_owned).collect();
    assert!(
        lines
            .pop()
            .is_some_and(|last| last.contains("masters vote")),
        "{ran:?}"
    );
    lines
}

fn warnings(lines: &[String]) -> Vec<&str> {
    lines
        .iter()
        .filter_map(|line| line.strip_prefix("warning: "))
        .collect()
}

/// Checks that the only warning is about `web-3` and this difference.
async fn assert_warns(host: &Host, odd: Builder, difference: &str) {
    let odd = connect(odd).await;
    let lines = clients(host).await;
    let expected = format!("{TWO_HOLDERS} web-3 and web-1, web-2 disagree: {difference}");
    let warnings = warnings(&lines);
    assert!(
        warnings.len() == 1 && warnings[0].starts_with(&expected),
        "{expected}: {lines:#?}"
    );
    assert!(lines[1].starts_with("  web-1, web-2: "), "{lines:#?}");
    drop(odd);
    crate::support::wait::eventually("it has gone", async || {
        !clients(host).await.concat().contains("web-3")
    })
    .await;
}

#[tokio::test]
async fn status_names_the_process_and_the_setting_that_differ() {
    let fleet = Fleet::start(5).await;
    let urls = fleet.urls();
    let host = operator(&format!("masters = {:?}", &urls[..3]));
    let with =
        |owner, masters: &[usize]| service(owner).masters(masters.iter().map(|at| &urls[*at]));
    let _agreeing = [
        connect(with("web-1", &[0, 1, 2])).await,
        connect(with("web-2", &[2, 0, 1])).await,
    ];
    let odd = with("web-3", &[0, 1, 2]);
    let minute = Duration::from_secs(60);
    let other_database = urls[..3].iter().map(|url| format!("{url}/1"));
    for (odd, difference) in [
        (
            with("web-3", &[2, 3, 4]),
            "of their 3 and 3 masters they share at most 1",
        ),
        (
            with("web-3", &[0, 1, 3]),
            "of their 3 and 3 masters they share at most 2",
        ),
        (
            with("web-3", &[0]),
            "of their 1 and 3 masters they share at most 1",
        ),
        (
            with("web-3", &[0, 1, 2, 3, 4]),
            "of their 5 and 3 masters they share at most 3",
        ),
        (
            service("web-3").masters(other_database),
            "database is 1 and 0",
        ),
        (
            odd.clone().ttl(minute),
            "max_ttl (or else ttl) is 60s and 10s",
        ),
        (
            odd.clone().max_ttl(minute),
            "max_ttl (or else ttl) is 60s and 10s",
        ),
        (
            odd.clone().restart_quarantine(false),
            "restart_quarantine is off and on",
        ),
        (
            odd.clone().max_pause(minute / 40),
            "max_pause is 1.5s and unset",
        ),
    ] {
        assert_warns(&host, odd, difference).await;
    }
}

#[tokio::test]
async fn another_prefix_is_listed_and_is_a_warning_only_if_nobody_has_ours() {
    let fleet = Fleet::start(1).await;
    let host = operator(&format!("masters = {:?}", fleet.urls()));
    let minute = Duration::from_secs(60);
    let other = service("web-3").key_prefix("locks:").max_ttl(minute);
    let _other = connect(other.masters(fleet.urls())).await;
    let lines = clients(&host).await;
    assert!(warnings(&lines)[0].starts_with("no known client has the key prefix \"lock:\""));

    let _ours = connect(service("web-1").masters(fleet.urls())).await;
    let lines = clients(&host).await;
    let version = env!("CARGO_PKG_VERSION");
    let expected = [
        format!(
            "  web-1: key_prefix \"lock:\", masters 1, database 0, quarantine 10s, version {version}"
        ),
        format!(
            "  web-3: key_prefix \"locks:\" (another service's, or a mistake), \
             masters 1, database 0, quarantine 60s, version {version}"
        ),
    ];
    assert_eq!(lines[1..3], expected);
    assert!(warnings(&lines).is_empty(), "{lines:#?}");
}

#[tokio::test]
async fn no_warning_is_given_for_a_rollout_another_spelling_or_a_failed_master() {
    let mut fleet = Fleet::start(4).await;
    let urls = fleet.urls();
    let before = operator(&format!("masters = {:?}", &urls[..3]));
    let after = operator(&format!("masters = {urls:?}"));
    let by_name = urls[..3]
        .iter()
        .map(|url| url.replace("127.0.0.1", "localhost"));
    let _clients = [
        connect(service("web-1").masters(&urls[..3])).await,
        connect(service("web-2").masters(&urls)).await,
        // These masters can't fail over, so the drift factor is each client's own choice.
        connect(service("web-3").masters(by_name).drift_factor(0.001)).await,
    ];
    for failed in 0..3 {
        match failed {
            1 => fleet[0].kill(),
            2 => fleet[1].stop(),
            _ => {}
        }
        for host in [&before, &after] {
            let lines = clients(host).await;
            assert!(warnings(&lines).is_empty(), "{lines:#?}");
            for owner in ["web-1", "web-2", "web-3"] {
                assert!(lines.concat().contains(owner), "{lines:#?}");
            }
            let limit = format!("can't tell for {failed} of");
            assert_eq!(lines.concat().contains(&limit), failed > 0, "{lines:#?}");
        }
    }
}

#[tokio::test]
async fn two_rollouts_at_once_are_a_warning_although_each_fits_the_command() {
    let fleet = Fleet::start(5).await;
    let urls = fleet.urls();
    let host = operator(&format!("masters = {:?}", &urls[..4]));
    let _shorter = connect(service("web-1").masters(&urls[..3])).await;
    let _longer = connect(service("web-2").masters(&urls)).await;
    let lines = clients(&host).await;
    let expected = format!("{TWO_HOLDERS} web-2 and web-1 disagree: of their 5 and 3 masters");
    assert!(warnings(&lines)[0].starts_with(&expected), "{lines:#?}");
}

#[tokio::test]
async fn a_command_that_is_two_masters_behind_any_client_is_a_warning() {
    let fleet = Fleet::start(3).await;
    let urls = fleet.urls();
    let host = operator(&format!("masters = {:?}", &urls[..1]));
    let _shorter = connect(service("web-1").masters(&urls[..2])).await;
    let _longer = connect(service("web-2").masters(&urls)).await;
    let lines = clients(&host).await;
    assert!(
        warnings(&lines)
            .concat()
            .contains("this command and web-2 disagree"),
        "{lines:#?}"
    );
}

#[tokio::test]
async fn status_compares_the_clients_behind_sentinel() {
    let group = Group::start().await;
    let (master, sentinels) = (format!("redis://{GROUP}"), group.sentinel_urls());
    let host = operator(&format!(
        "sentinel = [{{ master = {master:?}, sentinels = {sentinels:?} }}]"
    ));
    let _agreeing = [
        connect(service("web-1").sentinel(&master, &sentinels)).await,
        connect(
            service("web-2")
                .sentinel(&master, &sentinels[1..])
                .drift_factor(0.02),
        )
        .await,
    ];
    // The sentinels and replicas are not counted as clients.
    assert_eq!(clients(&host).await.len(), 2);
    let odd = service("web-3").sentinel(&master, &sentinels);
    assert_warns(
        &host,
        odd.drift_factor(0.001),
        "drift_factor is 0.001 and unset",
    )
    .await;
}

#[tokio::test]
async fn sentinel_groups_with_the_same_name_are_told_apart() {
    let (fleet, ours, another) = tokio::join!(Fleet::start(2), Group::start(), Group::start());
    let (master, urls) = (format!("redis://{GROUP}"), fleet.urls());
    let with = |owner, group: &Group| {
        service(owner)
            .masters(&urls)
            .sentinel(&master, group.sentinel_urls())
    };
    let _agreeing = [
        connect(with("web-1", &ours)).await,
        connect(with("web-2", &ours)).await,
    ];
    let sentinels = ours.sentinel_urls();
    let host = operator(&format!(
        "masters = {urls:?}\nsentinel = [{{ master = {master:?}, sentinels = {sentinels:?} }}]"
    ));
    assert_warns(
        &host,
        with("web-3", &another),
        "of their 3 and 3 masters they share at most 2",
    )
    .await;
}

#[tokio::test]
async fn a_command_with_other_settings_still_finds_the_process_that_differs() {
    let fleet = Fleet::start(1).await;
    let host = operator(&format!("masters = {:?}", fleet.urls()));
    let with = |owner| service(owner).masters(fleet.urls());
    let minute = Duration::from_secs(60);
    let _clients = [
        connect(with("web-1").max_ttl(minute)).await,
        connect(with("web-2").max_ttl(minute)).await,
        connect(with("web-3")).await,
    ];
    let odd = format!(
        "{TWO_HOLDERS} web-3 and web-1, web-2 disagree: max_ttl (or else ttl) is 10s and 60s"
    );
    let own = "`redquorum run` needs the services' settings, but this command and web-1, web-2 disagree: \
               max_ttl (or else ttl) is 10s and 60s";
    assert_eq!(warnings(&clients(&host).await), [&odd, own]);
    host.write("config.toml", format!("masters = {:?}", fleet.urls()));
    assert_eq!(warnings(&clients(&host).await)[0], odd);
}

#[tokio::test]
async fn two_redlocks_of_one_process_are_compared() {
    let fleet = Fleet::start(1).await;
    let host = operator(&format!("masters = {:?}", fleet.urls()));
    let builder = service("web-1").masters(fleet.urls());
    let _clients = [
        connect(builder.clone().restart_quarantine(false)).await,
        connect(builder).await,
    ];
    let expected =
        format!("{TWO_HOLDERS} two Redlocks in web-1 disagree: restart_quarantine is off and on");
    assert_eq!(warnings(&clients(&host).await), [expected]);
}

#[tokio::test]
async fn status_compares_the_clients_of_a_cluster() {
    let shards = Shards::start(3, 0).await;
    let nodes = shards.urls();
    let host = operator(&format!("cluster = {{ nodes = {nodes:?}, masters = 3 }}"));
    let _agreeing = [
        connect(service("web-1").cluster(&nodes, 3)).await,
        connect(service("web-2").cluster(&nodes[2..], 3)).await,
    ];
    assert_eq!(clients(&host).await.len(), 2);
    for voters in [1, 4] {
        let odd = service("web-3").cluster(&nodes, voters);
        assert_warns(&host, odd, &format!("cluster is {voters} and 3")).await;
    }
}

#[tokio::test]
async fn a_run_with_a_longer_ttl_than_the_others_quarantine_is_a_warning() {
    let fleet = Fleet::start_with(1, crate::support::server::DURABLE).await;
    fleet[0].mark_data("lock:").await;
    let host = operator(&format!("masters = {:?}", fleet.urls()));
    let status = |ttl| format!("redquorum run a --ttl {ttl} -- redquorum status");
    host.run(&status("1m"))
        .await
        .gave(0, "max_ttl (or else ttl) is 10s and 60s");
    host.run(&status("9s"))
        .await
        .gave(0, "quarantine 10s")
        .without("disagree");
}

#[tokio::test]
async fn many_processes_take_one_line_and_json_has_them_all() {
    let fleet = Fleet::start(1).await;
    let host = operator(&format!("masters = {:?}", fleet.urls()));
    assert_eq!(clients(&host).await, ["clients: none"]);
    let mut held =
        vec![connect(Redlock::builder().key_prefix("lock:").masters(fleet.urls())).await];
    for number in 1..64 {
        held.push(connect(service(&format!("web-{number:02}")).masters(fleet.urls())).await);
    }
    let _unnamed = fleet[0].connection().await;
    let lines = clients(&host).await;
    assert_eq!(lines.len(), 3, "{lines:#?}");
    assert!(
        lines[1].starts_with("  127.0.0.1, web-01, web-02 +61: "),
        "{lines:#?}"
    );
    assert!(lines[2].starts_with("  connections of other"), "{lines:#?}");

    let mut json = host.run("redquorum status --json").await.json();
    let processes = json["clients"][0]["processes"].take();
    assert_eq!(
        processes[63],
        json!({ "owner": "web-63", "pid": process::id() })
    );
    let group = json!({
        "databases": [0], "key_prefix": "lock:", "masters": 1, "processes": Value::Null, "seen_on": 1,
        "settings": { "quarantine": "10s" }, "version": env!("CARGO_PKG_VERSION"),
    });
    assert_eq!(json["clients"], json!([group]));
    assert_eq!(json["unknown_connections"], 1);
    assert_eq!(json["clients_faults"], json!([]));
}

#[tokio::test]
async fn without_the_permission_status_says_that_it_cannot_tell() {
    let (host, fleet) = Host::with_masters(1).await;
    fleet[0].run("ACL SETUSER default -client").await;
    let ran = host.run("redquorum status").await;
    let ran = ran
        .gave(0, "can't tell for 1 of 1 masters")
        .gave(0, "allow +client|list");
    ran.without("warning").without("clients: none");
    fleet[0].run("ACL SETUSER default +client|list").await;
    host.run("redquorum status").await.gave(0, "clients: none");
}

#[tokio::test]
async fn no_number_in_a_name_makes_status_fail() {
    let (host, fleet) = Host::with_masters(1).await;
    let mut connections = [fleet[0].connection().await, fleet[0].connection().await];
    let largest = usize::MAX.to_string();
    let half = (usize::MAX / 2 + 1).to_string();
    let numbers = [&largest, &half, "0", "-1", "18446744073709551616", "1e999"];
    for field in [
        "masters",
        "pid",
        "cluster",
        "quarantine",
        "max_pause",
        "drift_factor",
    ] {
        for number in numbers {
            // The clients are compared with each other, and with the command.
            for (list, connection) in connections.iter_mut().enumerate() {
                // Of two fields with the same name, the last counts.
                let name = format!("redquorum/0.1.9,pid:1,masters:1,list:{list},{field}:{number}");
                let mut set_name = redis::cmd("CLIENT");
                set_name.arg("SETNAME").arg(name);
                set_name.exec_async(connection).await.unwrap();
            }
            let ran = host.run("redquorum status").await.gave(0, "clients:");
            if field == "masters" && number == largest {
                ran.gave(0, &format!("1 and {largest} masters they share at most 1"));
            }
            host.run("redquorum status --json").await.gave(0, "").json();
        }
    }
}
