//! A mistake or a risk in the setup of a server is logged once, however often the client reconnects.

use std::time::Duration;

use crate::collector::Log;
use crate::support::proxy::Proxy;
use crate::support::server::Server;
use crate::support::wait::{LONG_TTL, eventually};
use crate::support::{self, client};

/// One of them can wake nobody.
const WITHOUT_SUBSCRIBE: [&str; 8] = [
    "--user",
    "default",
    "on",
    "nopass",
    "~*",
    "allchannels",
    "+@all",
    "-subscribe",
];

#[tokio::test]
async fn a_server_that_may_evict_markers_or_wakes_nobody_is_told_of_once() {
    let log = Log::of_process();
    let mut proxies = Vec::new();
    let mut servers = Vec::new();
    for policy in ["noeviction", "allkeys-lru", "volatile-ttl"] {
        let mut options = vec!["--maxmemory", "1gb", "--maxmemory-policy", policy];
        if policy == "volatile-ttl" {
            options.extend(WITHOUT_SUBSCRIBE);
        }
        let server = Server::start_with(&options).await;
        proxies.push(Proxy::in_front_of(server.addr()).await);
        servers.push(server);
    }
    let builder = support::builder().masters(proxies.iter().map(Proxy::url));
    let redlock = client::cold(builder.quorum(3));
    for turn in 1..=3 {
        eventually("all are connected anew", async || {
            let lock = redlock.lock("a").try_once().await;
            let again = proxies.iter().all(|proxy| proxy.connections() >= turn);
            again && lock.is_ok()
        })
        .await;
        proxies.iter().for_each(Proxy::reset);
    }
    let warnings = log.lines_with("maxmemory-policy");
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert_contains!(warnings[0], "allkeys-lru", &proxies[1].addr().to_string());
    let said = proxies
        .iter()
        .map(|proxy| log.count(proxy.addr(), "by backoff alone"));
    assert_eq!(said.collect::<Vec<_>>(), [0, 0, 1]);
}

#[tokio::test]
async fn a_permission_that_a_script_lacks_is_logged_once() {
    let log = Log::of_process();
    for denied in ["-publish", "-zadd"] {
        let server = Server::start().await;
        server.run(&format!("ACL SETUSER default {denied}")).await;
        let build = || client::cold(server.builder());
        let _held = build().lock("a").ttl(LONG_TTL).await.unwrap();
        let waiter = build();
        let lines = async || {
            waiter
                .lock("a")
                .wait(Duration::from_millis(250))
                .await
                .unwrap_err();
            log.count(server.addr(), "lacks a permission")
        };
        eventually("it is logged", async || lines().await > 0).await;
        assert_eq!(lines().await, 1, "{denied}");
    }
}

#[tokio::test]
async fn an_address_that_leads_to_unrelated_servers_is_told_of_once_and_a_restart_is_not() {
    let log = Log::of_process();
    let mut servers = [Server::start().await, Server::start().await];
    let proxy = Proxy::in_front_of(servers[0].addr()).await;
    let redlock = client::connect(proxy.builder()).await;
    let warnings_after_reaching = async |server: &Server| {
        proxy.move_to(server.addr());
        eventually("the client has connected", async || {
            redlock.masters().await.has_quorum() && !server.client_ids().await.is_empty()
        })
        .await;
        redlock.settled().await;
        log.count(proxy.addr(), "leads to several unrelated servers")
    };
    // An uptime has whole seconds, so a younger server may have started just now.
    for server in &servers {
        eventually("the server has run for a while", async || {
            let uptime = server.info("server", "uptime_in_seconds").await;
            uptime.unwrap().parse::<u64>().unwrap() >= 3
        })
        .await;
    }
    servers[0].restart().await;
    assert_eq!(warnings_after_reaching(&servers[0]).await, 0);
    assert_eq!(warnings_after_reaching(&servers[1]).await, 1);
    assert_eq!(warnings_after_reaching(&servers[0]).await, 1);
}

#[tokio::test]
async fn a_command_that_extensions_lack_is_named_before_the_first_lock() {
    let log = Log::of_process();
    let renamed = ["PEXPIRE", "PEXPIREAT"].map(|name| ["--rename-command", name, ""]);
    let hardened = Server::start_with(renamed.as_flattened()).await;
    let restricted = Server::start().await;
    restricted.run("ACL SETUSER default -pexpire").await;
    for (server, words) in [(hardened, "no command PEXPIRE"), (restricted, "+pexpire")] {
        let redlock = client::cold(client::patient(server.builder()));
        let _guard = redlock.lock("a").ttl(LONG_TTL).await.unwrap();
        assert_eq!(log.count(server.addr(), words), 1, "{:#?}", log.lines());
    }
}
