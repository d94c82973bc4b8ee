//! The names that connections have in `CLIENT LIST` and `SLOWLOG`.

use std::collections::BTreeSet;
use std::process;

use redquorum::Redlock;

use crate::support::proxy::Proxy;
use crate::support::sentinels::{GROUP, Group};
use crate::support::server::Server;
use crate::support::wait::eventually;
use crate::support::{self, client};

/// The different names of our connections.
async fn names(server: &Server) -> BTreeSet<String> {
    let list: String = server.ask("CLIENT LIST").await;
    let names = list
        .split(' ')
        .filter_map(|field| field.strip_prefix("name="));
    names
        .filter(|name| name.starts_with("redquorum"))
        .map(str::to_owned)
        .collect()
}

#[tokio::test]
async fn client_list_and_slowlog_show_whose_a_connection_is() {
    // Without `HELLO`, the client speaks RESP2. Without `CLIENT SETNAME`, `HELLO` sets the name.
    for (options, withheld) in [
        (&["--rename-command", "HELLO", ""][..], ""),
        (&[], " -client"),
    ] {
        let server = Server::start_with(options).await;
        let user = format!("ACL SETUSER app on >hunter2 ~* +@all{withheld}");
        server.run(&user).await;
        server.run("CONFIG SET slowlog-log-slower-than 0").await;
        let url = format!("redis://app:hunter2@{}", server.addr());
        let builder = Redlock::builder().masters([url]);
        let redlock = client::cold(builder.owner("web-1").key_prefix("lock:"));
        redlock.masters().await;

        let name = names(&server).await.pop_first().expect("a name");
        let (head, tail) = name.split_once(",list:").unwrap();
        let (version, pid) = (env!("CARGO_PKG_VERSION"), process::id());
        let expected =
            format!("redquorum/{version},owner:web-1,pid:{pid},key_prefix:lock:,masters:1");
        assert_eq!((head, &tail[8..]), (&*expected, ",quarantine:10s"));
        let slow: redis::Value = server.ask("SLOWLOG GET 1000").await;
        assert!(format!("{slow:?}").matches(&name).count() > 2, "{slow:?}");
    }
}

#[tokio::test]
async fn a_name_is_one_short_line_whatever_the_owner_and_the_prefix_contain() {
    let server = Server::start().await;
    let long = |last: u8| [vec![0xff; 4_000], vec![last]].concat();
    let cases = [
        (
            "a b\r\nid=1,pid:2 \u{1b}[31m%".to_owned(),
            b"a b\0\n\"=,".to_vec(),
        ),
        ("東".repeat(21), long(b'a')),
        ("東".repeat(21), long(b'b')),
        ("w".repeat(64), vec![b'p'; 64]),
    ];
    let mut clients = Vec::new();
    for (owner, prefix) in &cases {
        let builder = server.builder().accept_risk(redquorum::Risk::OddPrefix);
        clients.push(client::connect(builder.owner(owner).key_prefix(&**prefix)).await);
    }
    let names = names(&server).await;
    assert_eq!(names.len(), cases.len(), "{names:?}");
    for name in &names {
        assert!(name.len() < 256 && !name.contains('='), "{name}");
        assert_eq!(name.matches(",pid:").count(), 1, "{name}");
    }
    assert!(names.iter().any(|name| name.contains(&cases[3].0)));
}

#[tokio::test]
async fn the_handshake_does_not_wait_for_the_name_and_survives_its_refusal() {
    let server = Server::start().await;
    let proxy = Proxy::in_front_of(server.addr()).await;
    proxy.hold_requests_with("SETNAME");
    proxy.replace_reply_to("SETNAME", b"-ERR unknown option\r\n");
    let redlock = client::cold(client::patient(proxy.builder()));
    let release = async {
        eventually("more commands follow", async || {
            proxy.requests_waiting() > 5
        })
        .await;
        proxy.release_held();
    };
    let (masters, ()) = tokio::join!(redlock.masters(), release);
    assert!(masters.has_quorum(), "{masters}");
    assert_eq!(proxy.connections(), 1);
}

#[tokio::test]
async fn the_connections_to_sentinels_have_the_name_too() {
    let group = Group::start().await;
    let builder = support::builder().sentinel(format!("redis://{GROUP}"), group.sentinel_urls());
    let _redlock = client::connect(builder).await;
    let on_primary = names(&group.servers[0]).await;
    assert_eq!(on_primary.len(), 1);
    for sentinel in &group.sentinels {
        eventually("it is named", async || names(sentinel).await == on_primary).await;
    }
}
