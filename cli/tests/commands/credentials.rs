//! Passwords and password files.

use crate::config::helpers::row::{SECRET, master};
use crate::shell::Host;
use crate::support::fleet::Fleet;
use crate::support::server::Server;

#[tokio::test]
async fn a_password_file_is_named_by_flag_variable_or_config_file() {
    let fleet = Fleet::start_with(1, &["--requirepass", "hunter2"]).await;
    let host = Host::new(&[format!("redis://{}", fleet[0].addr())]);
    std::fs::create_dir(host.path("etc")).unwrap();
    host.write("etc/secret", "hunter2\n");
    host.write(
        "etc/config.toml",
        host.read("config.toml") + "password-file = 'secret'",
    );
    for command in [
        "redquorum --password-file etc/secret",
        "REDQUORUM_PASSWORD_FILE=etc/secret redquorum",
        "redquorum -c etc/config.toml",
    ] {
        host.run(&format!("{command} -v run a -- true"))
            .await
            .gave(0, "")
            .without("hunter");
    }
    for flag in ["--password-file", "--sentinel-password-file"] {
        host.run(&format!(
            "redquorum -c etc/config.toml {flag} missing status"
        ))
        .await
        .gave(65, "-file: the file can't be used: No such file");
    }
    let without_colon = format!("redquorum -v status -m redis://hunter@{}", fleet[0].addr());
    host.run(&without_colon)
        .await
        .gave(69, "password")
        .without("hunter");
}

#[tokio::test]
async fn a_wrong_password_is_named_as_the_fault() {
    let fleet = Fleet::start_with(1, &["--requirepass", "right"]).await;
    let host = Host::new(&[format!("redis://:hunter2@{}", fleet[0].addr())]);
    for (command, status) in [
        ("who a", 0),
        ("who a --json", 0),
        ("list", 69),
        ("unlock a -y", 69),
        ("status -v", 69),
    ] {
        host.run(&format!("redquorum {command}"))
            .await
            .gave(status, "WRONGPASS")
            .without("hunter2");
    }
}

/// After some refused logins, the pause before the next dial is longer than this TTL.
#[tokio::test]
async fn a_wrong_password_is_named_although_the_attempts_use_up_their_validity() {
    let server = Server::start_with(&["--requirepass", SECRET]).await;
    let host = Host::new(&[]);
    let wrong = master(format!("redis://:old@{}", server.addr()));
    host.write("config.toml", wrong + "ttl = '1s'\nmaster-timeout = '1s'\n");
    let ran = host.run("redquorum run job -w 15 --json -- true").await;
    ran.gave(69, "WRONGPASS").without("the masters took");
}
