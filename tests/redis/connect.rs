//! `Builder::connect` on real servers. `memory/connect.rs` has its times.

use futures::future::join_all;
use redquorum::{Builder, ConnectError, Redlock, Wait, blocking};

use crate::support::client::patient;
use crate::support::fleet::Fleet;
use crate::support::sentinels::{GROUP, Group};
use crate::support::server::Server;
use crate::support::shards::{DEFAULTS, Shards};
use crate::support::wait::{eventually, finished};

/// The error of a `connect` that would otherwise wait for ever.
async fn assert_fails_at_once(builder: Builder, cause: &str) {
    let connecting = patient(builder).wait(Wait::Forever).connect();
    let error = finished(connecting).await.unwrap_err();
    let text = error.to_string();
    assert!(error.is_permanent() && text.contains(cause), "{text}");
    assert!(!text.contains("secret"), "{text}");
}

#[tokio::test]
async fn it_fails_at_once_on_what_waiting_can_t_cure() {
    let server = Server::start_with(&["--requirepass", "secret"]).await;
    server
        .run("ACL SETUSER few on >secret ~* &* +@all -pexpire")
        .await;
    let address = server.addr();
    let by_name = format!("redis://:secret@localhost:{}", address.port());
    for (urls, cause) in [
        (format!("redis://{address}"), "needs a password"),
        (format!("redis://:no-secret@{address}"), "password is wrong"),
        (format!("redis://few:secret@{address}"), "+pexpire"),
        (format!("{}/99", server.url()), "database"),
        (format!("{} {by_name}", server.url()), "the same server"),
        ("http://host".to_owned(), "redis://"),
    ] {
        assert_fails_at_once(Redlock::builder().masters([urls]), cause).await;
    }
}

#[tokio::test]
async fn it_works_behind_sentinel_and_on_a_cluster_and_names_a_mix_up() {
    let (group, shards) = tokio::join!(Group::start(), Shards::start_with(3, 0, DEFAULTS));
    let builder = support::builder;
    let sentinels = group.sentinel_urls();
    for right in [
        builder().sentinel(format!("redis://{GROUP}"), &sentinels),
        builder().cluster(shards.urls(), 3),
    ] {
        let redlock = patient(right).connect().await.unwrap();
        drop(redlock.lock("a").try_once().await.unwrap());
    }
    let wrong_user = format!("redis://nobody:secret@{GROUP}");
    for (wrong, cause) in [
        (builder().masters(&sentinels[..1]), "it is a sentinel"),
        (builder().masters(&shards.urls()[..1]), "`cluster`"),
        (builder().sentinel(wrong_user, &sentinels), "WRONGPASS"),
    ] {
        assert_fails_at_once(wrong, cause).await;
    }
}

#[tokio::test]
async fn one_sentinel_that_refuses_the_login_is_not_permanent_while_others_are_down() {
    let refusing = Server::start_with(&["--requirepass", "secret"]).await;
    let mut down = Server::start().await;
    down.kill();
    let sentinels = [refusing.addr(), down.addr()].map(|address| format!("redis://{address}"));
    let builder = support::builder().sentinel("redis://group", sentinels);
    let error = builder.connect().await.unwrap_err();
    let text = error.to_string();
    assert!(!error.is_permanent() && text.contains("password"), "{text}");
}

#[tokio::test]
async fn a_minority_may_hang_or_refuse_the_password() {
    let mut fleet = Fleet::start(5).await;
    fleet[0].stop();
    fleet[1].run("CONFIG SET requirepass secret").await;
    let redlock = finished(fleet.builder().wait(Wait::Forever).connect()).await;
    drop(redlock.unwrap().lock("a").await.unwrap());
}

#[tokio::test]
async fn it_waits_for_a_server_that_is_down_or_full() {
    let mut server = Server::start_with(&["--maxmemory", "1"]).await;
    server.kill();
    let builder = server.builder();
    let connecting = tokio::spawn(builder.wait(Wait::Forever).connect());
    server.restart().await;
    eventually("it has asked twice", async || {
        let errors: String = server.ask("INFO commandstats").await;
        let refused = errors.lines().find(|line| line.starts_with("cmdstat_set:"));
        refused.is_some_and(|line| !line.contains("rejected_calls=1,"))
    })
    .await;
    assert!(!connecting.is_finished());
    server.run("CONFIG SET maxmemory 0").await;
    finished(connecting).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_start_with_their_server_get_one_grant_and_no_error() {
    let server = Server::start().await;
    let clients = [(); 3].map(async |()| {
        let builder = Redlock::builder().masters([server.url()]);
        builder
            .connect()
            .await
            .unwrap()
            .lock("a")
            .auto_extend()
            .try_once()
            .await
    });
    let results = join_all(clients).await;
    let errors = results.iter().filter_map(|result| result.as_ref().err());
    let are_busy: Vec<_> = errors.map(|error| error.is_busy()).collect();
    assert_eq!(are_busy, [true, true], "{results:?}");
}

#[test]
fn it_needs_a_runtime_or_block_on() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let server = runtime.block_on(Server::start());
    let builder = server.builder();
    let error = futures::executor::block_on(builder.clone().connect()).unwrap_err();
    assert_matches!(error, ConnectError::Runtime(_));
    let redlock = blocking::block_on(builder.connect()).unwrap();
    blocking::hold(redlock.lock("a"), |_| ()).unwrap();
}
