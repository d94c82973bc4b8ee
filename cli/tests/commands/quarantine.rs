//! How the TTL of `run` affects the restart quarantine.

use crate::shell::Host;

#[tokio::test]
async fn a_ttl_of_days_needs_no_other_setting() {
    let (host, _fleet) = Host::with_masters(1).await;
    host.run("redquorum run a --ttl 2d -- true")
        .await
        .gave(0, "");
    host.run("echo 'max-ttl = \"1day\"' >> config.toml; redquorum run a -- true")
        .await
        .gave(0, "");
}

#[tokio::test]
async fn the_default_quarantine_covers_the_lease_of_a_job() {
    let (host, fleet) = Host::with_masters(1).await;
    let _run = host.start("redquorum run a -- sh idle");
    host.pid("pid").await;
    let left: i64 = fleet[0].ask("PTTL a").await;
    assert!((0..=10_000).contains(&left), "{left}");
}

#[tokio::test]
async fn a_short_ttl_does_not_shorten_the_quarantine() {
    let (host, fleet) = Host::with_masters(1).await;
    let masters = fleet.urls();
    host.write("config.toml", format!("masters = {masters:?}\nttl = '30m'"));
    let ran = host.run("redquorum run a --ttl 10s -w 0s -- true").await;
    ran.gave(69, "in quarantine").gave(69, " min ");
}

#[tokio::test]
async fn a_long_ttl_is_named_as_the_cause_of_a_quarantine() {
    for (setting, flag, cause) in [
        ("", "--ttl 1h", "`ttl` of 60 min"),
        ("ttl = '1h'", "", "`ttl` of 60 min"),
        ("max-ttl = '1h'", "", "`max_ttl` of 60 min"),
    ] {
        let (host, fleet) = Host::with_masters(1).await;
        host.write(
            "config.toml",
            format!("masters = {:?}\n{setting}", fleet.urls()),
        );
        let _waiter = host.start(&format!("redquorum run a {flag} -- true 2>log"));
        for wait in ["0s", "1m"] {
            let command = format!("redquorum run a {flag} -w {wait} -- true");
            host.run(&command)
                .await
                .gave(69, cause)
                .gave(69, "--time-limit");
        }
        host.wait_for("log", cause).await;
        host.wait_for("log", "--time-limit").await;
    }
}

#[tokio::test]
async fn the_url_turns_the_quarantine_off_unless_the_config_file_turns_it_on() {
    let (host, fleet) = Host::with_masters(1).await;
    let url = format!("{}?restart_quarantine=false", fleet[0].url());
    let masters = format!("masters = ['{url}']\nttl = '30m'");
    host.write("config.toml", &masters);
    let ran = host.run("redquorum run a -w 0s -- true").await;
    assert_eq!(
        ran.gave(
            0,
            "the URL turns the quarantine off, so a restart or failover"
        )
        .err
        .lines()
        .count(),
        1
    );
    let strict = host.run("redquorum status --strict").await;
    strict.gave(78, "--accept-risk no-quarantine)");

    host.write(
        "config.toml",
        format!("{masters}\nrestart-quarantine = true"),
    );
    let ran = host.run("redquorum run a -w 0s -- true").await;
    ran.gave(69, "ignoring restart_quarantine=false")
        .gave(69, "in quarantine");

    let misspelt = format!("redquorum status --masters '{url}e'");
    host.run(&misspelt).await.gave(65, "neither true nor false");
}

#[tokio::test]
async fn the_wait_for_a_new_server_says_how_a_test_avoids_it() {
    let (host, fleet) = Host::with_masters(1).await;
    host.write("config.toml", format!("masters = {:?}", fleet.urls()));
    let _waiter = host.start("redquorum run a -- true 2>log");
    host.wait_for("log", "in quarantine").await;
    let log = host.read("log");
    assert!(log.contains("only there, pass --no-quarantine"), "{log}");
}
