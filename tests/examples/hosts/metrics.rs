//! A program with the Prometheus exporters for `metrics` 0.24 and 0.25, and with `env_logger`.

mod alerts;
mod prometheus;
mod settings;

use tokio::process::Command;

use super::host;
use crate::support::server::{DURABLE, Server};
use crate::support::wait::finished;

/// Checks that so many exporters show each series with its value. Returns the program's log.
async fn assert_exported(recorders: &[&str], exporters: usize) -> String {
    let server = Server::start_with(DURABLE).await;
    server.mark_data("lock:").await;
    let mut command = Command::from(host("metrics"));
    command.args(recorders).env("URL", server.url());
    command.env("RUST_LOG", "redquorum=debug");
    let output = finished(command.kill_on_drop(true).output()).await.unwrap();
    let log = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{log}");

    let pages = String::from_utf8(output.stdout).unwrap();
    let master = server.addr();
    for expected in [
        "# HELP redquorum_extensions_total Lease extensions, by outcome",
        r#"redquorum_requests_total{outcome="granted"} 2"#,
        r#"redquorum_wait_seconds_count{outcome="granted"} 2"#,
        r#"redquorum_extensions_total{outcome="renewed"} 1"#,
        r#"redquorum_hold_seconds_count{end="released"} 1"#,
        "redquorum_locks_held 1",
        "redquorum_requests_waiting 0",
        &format!(r#"redquorum_master_connected{{master="{master}"}} 1"#),
    ] {
        let found = pages.lines().filter(|line| *line == expected).count();
        assert_eq!(found, exporters, "{recorders:?}: {expected}\n{pages}");
    }
    log
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn each_exporter_shows_all_series_alone_and_beside_the_other() {
    assert_exported(&["0.24"], 1).await;
    assert_exported(&["0.25"], 1).await;
    assert_exported(&["0.24", "0.25"], 2).await;
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn nothing_counts_twice_if_one_version_forwards_to_the_other() {
    assert_exported(&["0.25", "0.24-to-0.25"], 1).await;
    assert_exported(&["0.24", "0.25-to-0.24"], 1).await;
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn an_idle_process_shows_the_manuals_series_at_zero_to_a_late_recorder() {
    let server = Server::start().await;
    let manual = include_str!("../../../docs/monitoring.md");
    for version in ["0.24", "0.25"] {
        let mut command = Command::from(host("metrics"));
        command
            .arg(version)
            .env("URL", server.url())
            .env("IDLE", "1");
        let output = finished(command.kill_on_drop(true).output()).await.unwrap();
        let page = String::from_utf8(output.stdout).unwrap();
        let mut series = Vec::new();
        for row in manual
            .lines()
            .filter(|row| row.starts_with("| `redquorum_"))
        {
            let cells = row.split('|').take(3);
            let quoted: Vec<_> = cells
                .flat_map(|cell| cell.split('`').skip(1).step_by(2))
                .collect();
            match quoted[..] {
                [_, "master"] | ["redquorum_setting_info", ..] => continue,
                ["redquorum_start_time_seconds"] => {}
                [name] => series.push(name.to_owned()),
                [name, label, ref values @ ..] => {
                    let name = name.replace("_seconds", "_seconds_count");
                    series.extend(
                        values
                            .iter()
                            .map(|value| format!("{name}{{{label}={value:?}}}")),
                    );
                }
                [] => unreachable!("the row begins with a name"),
            }
            assert!(
                page.contains(&format!("# HELP {} ", quoted[0])),
                "{row}\n{page}"
            );
        }
        series.push(r#"redquorum_wait_seconds_count{outcome="no_quorum"}"#.into());
        assert_eq!(series.len(), 23);
        for one in series {
            assert!(page.contains(&format!("\n{one} 0\n")), "{one}\n{page}");
        }
    }
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn env_logger_gets_the_log_beside_the_feature_log_of_tracing() {
    let log = assert_exported(&[], 0).await;
    assert_contains!(log, "redquorum::master");
}

/// This also shows that the exporter, with the manual's features, brings no crypto provider.
#[tokio::test]
#[ignore = "make test-hosts"]
async fn tls_without_any_provider_is_an_error_and_no_panic() {
    let server = Server::start().await;
    let mut command = Command::from(host("metrics"));
    command.env("URL", format!("rediss://{}", server.addr()));
    let output = finished(command.kill_on_drop(true).output()).await.unwrap();
    let log = String::from_utf8(output.stderr).unwrap();
    assert_contains!(log, "rustls has no crypto provider");
    assert!(!log.contains("panicked"), "{log}");
}
