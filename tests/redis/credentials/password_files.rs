//! Password files: how they are read, and their rotation while locks are held.

use redquorum::{ConfigError, Credentials};

use super::{set_password, url};
use crate::support::client::{cold, connect, until_all_vote, until_health};
use crate::support::fleet::Fleet;
use crate::support::proxy::Proxy;
use crate::support::server::Server;
use crate::support::time::SECOND;
use crate::support::wait::eventually;

/// Replaces the password without a grace period, and kills all connections each time.
async fn rotate(times: usize) {
    let fleet = Fleet::start(3).await;
    let file = fleet[0].dir().join("password");
    let replace = async |turn: usize| {
        std::fs::write(
            &file,
            format!("S3CRET{turn}{}", ["\n", "\r\n", ""][turn % 3]),
        )
        .unwrap();
        for server in fleet.iter() {
            set_password(server, "app", &format!("S3CRET{turn}")).await;
            server.run("CLIENT KILL USER app").await;
        }
    };
    replace(0).await;
    let builder = support::builder().masters(fleet.iter().map(url));
    let redlock = connect(builder.password_file(&file)).await;
    let mut locks = Vec::new();
    for number in 0..100 {
        let request = redlock.lock(number.to_string()).auto_extend();
        locks.push(request.await.unwrap());
    }
    for turn in 1..=times {
        replace(turn).await;
        let shown = format!("{:?} {redlock:?}", redlock.masters().await);
        assert!(!shown.contains("S3CRET"), "{shown}");
        tokio::time::sleep(5 * SECOND).await;
    }
    until_all_vote(&redlock).await;
    for lock in locks {
        assert!(lock.is_valid(), "{:?}", lock.loss());
        lock.release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn locks_are_kept_while_a_password_file_rotates() {
    rotate(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "long: make test-long"]
async fn long_locks_are_kept_through_a_minute_of_rotations() {
    rotate(12).await;
}

#[tokio::test]
async fn a_reconnect_works_while_the_file_is_missing_or_ahead_of_the_server() {
    let server = Server::start().await;
    set_password(&server, "app", "old").await;
    let proxy = Proxy::in_front_of(server.addr()).await;
    let file = server.dir().join("password");
    std::fs::write(&file, "old").unwrap();
    let redlock = cold(
        support::builder()
            .masters([format!("redis://app@{}", proxy.addr())])
            .password_file(&file),
    );
    std::fs::remove_file(&file).unwrap();
    until_all_vote(&redlock).await;

    let connections = proxy.connections();
    proxy.reset_at_reply_to("new");
    std::fs::write(&file, "new").unwrap();
    eventually("the renewal is broken off", async || {
        proxy.connections() > connections
    })
    .await;
    until_all_vote(&redlock).await;
}

#[tokio::test]
async fn blank_lines_after_a_password_are_ignored_and_its_own_spaces_count() {
    let server = Server::start().await;
    let file = server.dir().join("password");
    let builder = support::builder()
        .masters([url(&server)])
        .password_file(&file);
    for (password, content) in [
        ("S3CRET", "S3CRET\n  \n"),
        ("S3CRET", "S3CRET\r\n\t\r\n\r\n "),
        ("S3CRET ", "S3CRET \n"),
        (" S3CRET ", " S3CRET \n \n"),
    ] {
        let mut user = redis::cmd("ACL");
        user.arg(&["SETUSER", "app", "reset", "on", "~*", "+@all"]);
        support::inspect::ask::<()>(&server.url(), user.arg(format!(">{password}"))).await;
        std::fs::write(&file, content).unwrap();
        connect(builder.clone()).await;
    }
}

#[tokio::test]
async fn white_space_around_a_refused_password_is_named() {
    let server = Server::start().await;
    set_password(&server, "app", "S3CRET").await;
    let file = server.dir().join("password");
    let builder = support::builder().masters([url(&server)]);
    let from_file = |content| {
        std::fs::write(&file, content).unwrap();
        builder.clone().password_file(&file)
    };
    let assert_named = async |redlock: redquorum::Redlock| {
        until_health(&redlock, |states| {
            let shown = format!("{states:?}");
            assert!(!shown.contains("S3CRET"), "{shown}");
            shown.contains("WRONGPASS") && shown.contains("white space")
        })
        .await;
    };
    for content in ["S3CRET  \n", "\tS3CRET"] {
        assert_named(cold(from_file(content))).await;
    }
    let provider = async |_| Ok::<_, String>(Credentials::new("S3CRET\n"));
    assert_named(cold(builder.clone().credentials(provider))).await;

    let connected = connect(from_file("S3CRET")).await;
    std::fs::write(&file, "S3CRET ").unwrap();
    assert_named(connected).await;
}

#[test]
fn unusable_files_are_refused_without_quoting_them() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("password");
    let unused = support::port::Port::reserve();
    let builder = support::builder().masters([format!("redis://127.0.0.1:{}", unused.number())]);
    let assert_refused = |given: &std::path::Path| {
        let error = builder.clone().password_file(given).build().unwrap_err();
        assert_matches!(&error, ConfigError::File { path, .. } if path == given);
        assert!(!format!("{error:?}").contains("S3CRET"));
    };
    assert_refused(&file);
    assert_refused(dir.path());
    for content in [&b""[..], b"\n", b"S3CRET\nS3CRET", b"S3CRET\xff"] {
        std::fs::write(&file, content).unwrap();
        assert_refused(&file);
    }
    assert_eq!(
        builder.tls_ca_file(file).build().unwrap_err(),
        ConfigError::TlsUnused
    );
    assert!(!format!("{:?}", Credentials::new("S3CRET")).contains("S3CRET"));
}
