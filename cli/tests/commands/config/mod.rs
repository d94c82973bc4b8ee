//! Flags, variables and config files are understood, or refused with the cause.
//!
//! The submodules have the ways to get a master's URL wrong. For each, `connect`, a request, `run`
//! and `status` name the cause once, show no secret, and give a remedy that works.

mod ambiguous_host;
mod env_files;
mod from_env;
pub mod helpers;
#[cfg(target_os = "linux")]
mod limits;
mod topologies;
mod unknown_variables;
mod urls;
mod wrong_server;

use crate::shell::Host;

#[tokio::test]
async fn max_pause_comes_from_the_flag_or_else_the_variable_or_else_the_file() {
    let (host, fleet) = Host::with_masters(1).await;
    let masters = fleet.urls();
    host.write(
        "pause.toml",
        format!("masters = {masters:?}\nmax-pause = '1ms'"),
    );
    for (variable, flag, pause) in [
        ("", "", Some("1ms")),
        ("2ms", "", Some("2ms")),
        ("2ms", "--max-pause 3ms", Some("3ms")),
        ("2ms", "--max-pause forever", None),
    ] {
        let command =
            format!("REDQUORUM_MAX_PAUSE={variable} redquorum -c pause.toml status {flag}");
        let shown = host.run(&command).await.out;
        let warned = shown.split_once("warning: `max_pause` is ");
        assert_eq!(
            warned.and_then(|(_, rest)| rest.split(':').next()),
            pause,
            "{shown}"
        );
        assert_contains!(shown, "1 needed");
    }
    for (pause, status, cause) in [("0s", 65, "no time to reclaim"), ("3", 2, "with a unit")] {
        let ran = host
            .run(&format!("redquorum status --max-pause {pause}"))
            .await;
        ran.gave(status, cause);
    }
}

#[tokio::test]
async fn the_key_prefix_comes_from_the_flag_or_else_the_variable_or_else_the_file() {
    let (host, fleet) = Host::with_masters(1).await;
    host.write("p.toml", host.read("config.toml") + "key-prefix = 'file:'");
    for (variable, flag, key) in [
        ("", "", "file:a"),
        ("variable:", "", "variable:a"),
        ("variable:", "--key-prefix flag:", "flag:a"),
        ("variable:", "--key-prefix ''", "a"),
    ] {
        let command = format!(
            "REDQUORUM_KEY_PREFIX={variable} redquorum -c p.toml run a {flag} --min-hold 1h -w 0s -- true"
        );
        host.run(&command).await.gave(0, "");
        assert!(fleet[0].get(key).await.is_some(), "{key}");
    }
}

#[tokio::test]
async fn empty_variables_count_as_unset() {
    let (host, fleet) = Host::with_masters(1).await;
    host.run(
        "REDQUORUM_MASTERS= REDQUORUM_OWNER= REDQUORUM_PASSWORD_FILE= redquorum run a -- true",
    )
    .await
    .gave(0, "");
    let command = format!(
        "REDQUORUM_CONFIG= redquorum -m {} --no-quarantine run a -w forever -- true",
        fleet[0].url()
    );
    host.run(&command).await.gave(0, "");
}

#[tokio::test]
async fn an_error_in_the_file_names_line_and_setting_but_no_value() {
    let host = Host::new(&[]);
    for (line, expected) in [
        (
            "max-hold = 30",
            "12, `max-hold`: expected a duration with a unit",
        ),
        ("ttl = '5M'", "7, `ttl`: the unit M is ambiguous"),
        ("ttl\u{a0}= '5s'", "4, `ttl`: invalid unquoted key"),
        (
            "owner = “hunter2”",
            "9, `owner`: string values must be quoted",
        ),
        ("```toml", "8: key with no value"),
        ("quorum = 'hunter2'", "10, `quorum`: expected a"),
        ("password = 'hunter2'", "1, `password`: unknown field"),
        ("masters = redis://:hunter2@a", "11, `masters`: "),
        (
            "sentinel = 'redis://:hunter2@a'",
            "12, `sentinel`: expected",
        ),
        ("'redis://:hunter2@a' = 1", "1: unknown field"),
        ("hunter==", "8: "),
    ] {
        let has_invisible = line.contains('\u{a0}');
        host.write("config.toml", format!("# settings\n{line}\n"));
        let ran = host.run("redquorum status").await;
        assert_eq!(ran.err.contains("invisible"), has_invisible, "{ran:?}");
        ran.gave(65, &format!("config.toml: line 2, column {expected}"))
            .without("hunter");
    }
}

#[tokio::test]
async fn a_config_file_has_at_most_one_mebibyte() {
    let host = Host::new(&[]);
    for (size, expected) in [
        (1 << 20, "no masters"),
        ((1 << 20) + 1, "larger than 1 MiB"),
    ] {
        host.write("config.toml", "#".repeat(size));
        host.run("redquorum status").await.gave(65, expected);
    }
    host.run("redquorum status -c /dev/zero")
        .await
        .gave(65, "larger than 1 MiB");
}

#[tokio::test]
async fn mistaken_flags_are_explained() {
    let (host, fleet) = Host::with_masters(1).await;
    let url = format!("redis://:hunter2@{}", fleet[0].addr());
    for (flags, status, expected) in [
        ("run a --min-hold 5M -- true".to_owned(), 2, "ambiguous"),
        ("run a --ttl 30 -- true".into(), 2, "with a unit"),
        (format!("status -m {url} {url}"), 2, "one argument"),
        (format!("-m {url} {url} status"), 2, "one argument"),
        (format!("status -c {url}"), 65, "--masters"),
        (
            format!("status -m '{}?pool_size=hunter2'", fleet[0].url()),
            0,
            "pool_size",
        ),
    ] {
        host.run(&format!("redquorum {flags}"))
            .await
            .gave(status, expected)
            .without("hunter2");
    }
}

#[tokio::test]
async fn masters_beside_a_sentinel_group_are_pointed_out() {
    let (host, fleet) = Host::with_masters(2).await;
    host.write(
        "config.toml",
        format!(
            "[[sentinel]]\nmaster = 'redis://group'\nsentinels = ['{}']",
            fleet[1].url()
        ),
    );
    let ran = host
        .run(&format!("redquorum status -m {}", fleet[0].url()))
        .await;
    ran.gave(69, &format!("using all of: {}, group", fleet[0].addr()));
}

#[tokio::test]
async fn a_setting_in_both_spellings_is_refused() {
    let host = Host::with_config("ttl = '1s'\nmax_ttl = '5s'\n\nmax-ttl = '6s'");
    host.run("redquorum status")
        .await
        .gave(65, "duplicate field `max-ttl`");
}

#[tokio::test]
async fn a_missing_subcommand_lists_no_internal_one() {
    let ran = Host::new(&[]).run("redquorum").await;
    ran.gave(2, "unlock").without("watchdog");
}

/// Only the ports are replaced. The masters have just started, so this waits for their quarantine.
#[tokio::test]
async fn the_sample_of_the_manual_works_as_typed() {
    let (host, fleet) = Host::with_masters(5).await;
    let mut blocks = include_str!("../../../../docs/settings.md").split("```");
    let sample = blocks.find_map(|block| block.strip_prefix("toml\n"));
    let mut sample = sample.unwrap().to_owned();
    assert!(!sample.contains("ttl"), "{sample}");
    for (port, url) in (7101..).zip(fleet.urls()) {
        let shown = format!("\"redis://127.0.0.1:{port}\"");
        assert_contains!(sample, &shown);
        sample = sample.replace(&shown, &format!("{url:?}"));
    }
    host.write("config.toml", sample);
    let ran = host.run("redquorum run a -- echo hello").await;
    assert_eq!(ran.gave(0, "").out, "hello\n");
}

/// The README's program and `examples/textbook.rs` use this key too.
#[tokio::test]
async fn the_line_of_the_readme_takes_the_lock_of_its_program() {
    let (host, fleet) = Host::with_masters(1).await;
    let mut lines = include_str!("../../../../README.md").lines();
    let line = lines
        .find(|line| line.starts_with("redquorum run "))
        .unwrap();
    let running = host.start(&line.replace("echo hello", "sh idle"));
    host.pid("pid").await;
    let program = crate::support::client::connect(fleet[0].builder().key_prefix("lock:")).await;
    let refused = program.lock("stock:42").fail_if_busy().await;
    assert!(refused.unwrap_err().is_busy());
    host.write("stop", "");
    assert_eq!(running.status().await, Some(0));
}

/// PowerShell's `>` writes UTF-16 with a byte order mark.
#[tokio::test]
async fn files_in_utf_16_are_read() {
    let server = crate::support::server::Server::start_with(&["--requirepass", "pässword"]).await;
    let host = Host::new(&[]);
    let url = format!("redis://{}?restart_quarantine=false", server.addr());
    let config = format!("masters = ['{url}']\r\npassword-file = 'password'\r\n");
    for bytes_of in [u16::to_le_bytes, u16::to_be_bytes] {
        for (file, text) in [("config.toml", &*config), ("password", "pässword\r\n")] {
            let units = [0xfeff].into_iter().chain(text.encode_utf16());
            host.write(file, Vec::from_iter(units.flat_map(bytes_of)));
        }
        host.run("redquorum run a -- true").await.gave(0, "");
    }
}

#[tokio::test]
async fn a_password_in_place_of_a_file_is_not_shown() {
    let host = Host::with_config("password-file = 'hunter2'");
    for (command, source) in [
        ("redquorum status", "REDQUORUM_CONFIG: `password-file`"),
        (
            "redquorum status --password-file hunter2",
            "--password-file",
        ),
        (
            "REDQUORUM_PASSWORD_FILE='hunter2 ' redquorum status",
            "REDQUORUM_PASSWORD_FILE",
        ),
        (
            "redquorum status -c '' --sentinel-password-file /hunter2",
            "--sentinel-password-file",
        ),
        (
            "redquorum status -c '' --tls-ca-file redis://:hunter2@a",
            "--tls-ca-file",
        ),
    ] {
        host.run(command).await.gave(65, source).without("hunter2");
    }
}
