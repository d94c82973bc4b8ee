//! docs/troubleshooting.md is the snapshot of the most common messages. Those that need no entry
//! there are in `other_messages.txt`.

use std::fmt::Display;
use std::future::pending;
use std::net::TcpListener;

use redquorum::{Builder, Redlock, Wait};

use crate::profile::Rented;
use crate::shell::Host;
use crate::site::Site;
use crate::support::authority::Authority;
use crate::support::proxy::Proxy;
use crate::support::server::Server;
use crate::support::time::SECOND;
use crate::support::wait::finished;
use crate::support::{self, client};

/// Replaces each time and port by `0`, and a server's own words, which differ between versions, by
/// `…`.
fn normalised(message: &str) -> String {
    let mut words = Vec::from_iter(message.trim().trim_start_matches("redquorum: ").split(' '));
    if let Some(code) = words
        .iter()
        .position(|word| ["NOPERM", "OOM"].contains(word))
    {
        let remedy = words
            .iter()
            .position(|word| word.starts_with('('))
            .expect(message);
        words.splice(code + 1..remedy, ["…"]);
    }
    let word = |word: &str| match word
        .split_once("127.0.0.1:")
        .or(word.split_once("localhost:"))
    {
        Some(_) => "[address]".to_owned(),
        None if word.parse::<f64>().is_ok() => {
            assert!(word.len() <= 3, "a time is not rounded: {message}");
            "0".to_owned()
        }
        None => word.to_owned(),
    };
    Vec::from_iter(words.into_iter().map(word))
        .join(" ")
        .replace("0 ms", "0 s")
}

fn builder(url: impl AsRef<str>) -> Builder {
    // A holder's label is read after the wait has ended.
    support::pin_timeout(support::builder().masters([url]))
}

fn failure<T, E: Display>(result: Result<T, E>) -> String {
    result.err().expect("it fails").to_string()
}

async fn attempt(builder: Builder) -> String {
    failure(client::cold(builder).lock("job").fenced().try_once().await)
}

async fn of_busy_locks() -> Vec<String> {
    let server = Server::start().await;
    let holder = client::connect(builder(server.url()).owner("web-2")).await;
    let redlock = client::connect(builder(server.url()).owner("web-1")).await;
    let held = holder.lock("job").auto_extend().await.unwrap();
    let mut messages = vec![
        failure(redlock.lock("job").try_once().await),
        failure(redlock.lock("job").wait(SECOND).await),
    ];
    held.release().await.unwrap();
    for set in ["SET job other PX 60000", "SET job data"] {
        server.run(set).await;
        messages.push(attempt(builder(server.url())).await);
    }
    messages
}

async fn of_masters() -> Vec<String> {
    let mut gone = Server::start().await;
    let mut hung = Server::start().await;
    gone.kill();
    let connected = client::connect(builder(hung.url())).await;
    hung.stop();
    let mut messages = vec![
        attempt(builder(gone.url())).await,
        failure(connected.lock("job").try_once().await),
    ];
    messages.extend(of_wrong_addresses().await);
    let locked = Server::start_with(&["--requirepass", "secret"]).await;
    let young = client::cold(Redlock::builder().masters([locked.url()]));
    messages.extend([
        failure(young.lock("job").try_once().await),
        failure(young.lock("job").ttl(3_600 * SECOND).try_once().await),
        attempt(builder(format!("redis://{}", locked.addr()))).await,
        attempt(builder(format!("redis://:wrong@{}", locked.addr()))).await,
    ]);
    for rented in [
        Rented::Acl("~lock:* +@all"),
        Rented::Acl("~* +@all -info"),
        Rented::UnknownAuthority,
        Rented::Arguments(&["--maxmemory", "1"]),
    ] {
        let site = Site::start(rented, "lock:").await;
        messages.push(failure(
            site.cold_client().lock("job").fenced().try_once().await,
        ));
    }
    messages
}

async fn of_wrong_addresses() -> Vec<String> {
    let servers = [Server::start().await, Server::start().await];
    let secure = Authority::new().serve(&servers[0], "here", &[]).await;
    let port = servers[0].addr().port().to_string();
    let replica = Server::start_with(&["--replicaof", "127.0.0.1", &port]).await;
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let balancer = Proxy::in_front_of(servers[0].addr()).await;
    let name = format!("redis://localhost:{}", balancer.addr().port());
    let misled = client::connect(builder(name)).await;
    balancer.lead_to(servers[1].addr());
    vec![
        failure(builder("cache:6379").build()),
        attempt(builder(secure.replace("rediss", "redis"))).await,
        attempt(builder(format!(
            "rediss://{}",
            silent.local_addr().unwrap()
        )))
        .await,
        attempt(builder(replica.url())).await,
        format!("warning: {}", misled.clients().await.warnings[0]),
    ]
}

async fn of_losses() -> Vec<String> {
    let server = Server::start().await;
    let redlock = client::connect(builder(server.url())).await;
    let host = Host::new(&[server.url()]);
    let stopped = redlock.lock("job").hold(async |_| {
        server.wipe().await;
        pending::<()>().await;
    });
    let stopped = failure(finished(stopped).await);
    let deleting = async {
        host.pid("pid").await;
        server.wipe().await;
    };
    let (ended, ()) = tokio::join!(host.run("redquorum run other -- sh idle"), deleting);
    let short = redlock.lock("a").ttl(SECOND).wait(Wait::Forever);
    let expired = finished(short).await.unwrap();
    finished(expired.lost()).await;
    support::inspect::assert_free(&[server.url()], "a").await;
    let aged = redlock.lock("b").await.unwrap();
    vec![
        stopped,
        ended.err,
        failure(expired.release().await),
        failure(aged.ensure(10 * SECOND)),
    ]
}

async fn of_the_command() -> Vec<String> {
    let (host, _fleet) = Host::with_disks(1).await;
    let mut messages = Vec::new();
    for command in [
        "REDQUORUM_CONFIG= redquorum status",
        "redquorum run job --once 2026-12 -- true; redquorum run job --once 2026-12 -- true",
        "redquorum run job -- redquorum run job -- true",
        "redquorum run job -- 'fetch && import'",
    ] {
        let ran = host.run(command).await;
        messages.push(ran.err.lines().last().unwrap().to_owned());
    }
    messages
}

#[tokio::test]
async fn the_manual_shows_the_messages_as_they_are() {
    let page = include_str!("../../../docs/troubleshooting.md");
    let blocks = page.split("```text\n").skip(1);
    let shown = blocks.flat_map(|block| block.split("```").next().unwrap().lines());
    let shown = Vec::from_iter(shown.map(normalised));
    let groups = [
        of_busy_locks().await,
        of_masters().await,
        of_losses().await,
        of_the_command().await,
    ];
    let messages = groups.concat();
    assert_eq!(messages.len(), 27);
    let others = Vec::from_iter(include_str!("other_messages.txt").lines().map(normalised));
    let (left_out, listed): (Vec<String>, Vec<String>) = messages
        .iter()
        .map(|message| normalised(message))
        .partition(|message| others.contains(message));
    assert_eq!(listed, shown);
    assert_eq!(left_out, others);
}
