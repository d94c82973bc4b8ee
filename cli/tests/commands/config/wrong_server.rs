//! Valid URLs that don't fit the server: its address, its TLS, its login or its kind.

use std::net::TcpListener;

use futures::future::join_all;

use super::helpers::peers::{answering, listen, relay};
use super::helpers::row::{Row, SECRET, assert_no_flaws, master};
use crate::pty::Terminal;
use crate::shell::Host;
use crate::support::authority::Authority;
use crate::support::fleet::Fleet;
use crate::support::port::Port;
use crate::support::sentinels::{GROUP, watching};
use crate::support::server::Server;
use crate::support::shards::{DEFAULTS, Shards};

const HTTP_ERROR: &str = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n";

/// All rows run at once, because `connect` waits 15 s wherever the fault may pass.
#[tokio::test]
async fn each_mistake_is_named_with_a_remedy_that_works() {
    // Making these blocks the thread, on which the mocks answer.
    let shards = Shards::start_with(3, 0, DEFAULTS).await;
    let authority = Authority::new();
    let flaws = tokio::join!(
        addresses(),
        logins(),
        kinds(),
        cluster(&shards),
        tls(&authority)
    );
    assert_no_flaws(&<[_; 5]>::from(flaws).concat());
}

async fn flaws_of(rows: impl IntoIterator<Item = Row>) -> Vec<String> {
    join_all(rows.into_iter().map(Row::flaws)).await.concat()
}

async fn addresses() -> Vec<String> {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("socket");
    let socket = socket.to_str().unwrap();
    let server = Server::start_with(&["--unixsocket", socket]).await;
    let reserved = Port::reserve();
    let unused = reserved.number();
    let ipv6 = TcpListener::bind("[::1]:0").is_ok().then(|| Row {
        name: "IPv6 to a server that has only IPv4",
        wrong: master(format!("redis://[::1]:{}", server.addr().port())),
        cause: format!("[::1]:{}", server.addr().port()),
        remedy: "check that the server runs at this address",
        mended: master(server.url()),
    });
    let rows = [
        Row {
            name: "no server",
            wrong: master(format!("redis://:{SECRET}@127.0.0.1:{unused}")),
            cause: "the connection was refused".into(),
            remedy: "check that the server runs at this address",
            mended: master(server.url()),
        },
        Row {
            name: "a missing socket",
            wrong: master(format!("unix://{socket}.old?pass={SECRET}")),
            cause: "the socket does not exist".into(),
            remedy: "unixsocket",
            mended: master(format!("unix://{socket}")),
        },
        Row {
            name: "the port of a web server",
            wrong: master(format!("redis://{}", answering(HTTP_ERROR).await)),
            cause: "not in the Redis protocol".into(),
            remedy: "check the port",
            mended: master(server.url()),
        },
        Row {
            name: "a proxy that hangs up on unknown commands",
            wrong: master(format!("redis://{}", answering("").await)),
            cause: "closed the connection at once".into(),
            remedy: "twemproxy",
            mended: master(server.url()),
        },
        Row {
            name: "a proxy without its server",
            wrong: master(format!("redis://{}", answering("").await)),
            cause: "closed the connection at once".into(),
            remedy: "its server is down",
            mended: master(server.url()),
        },
    ];
    flaws_of(rows.into_iter().chain(ipv6)).await
}

async fn logins() -> Vec<String> {
    let server = Server::start_with(&["--requirepass", SECRET]).await;
    let address = server.addr();
    flaws_of([
        Row {
            name: "no password",
            wrong: master(format!("redis://{address}")),
            cause: "needs a password".into(),
            remedy: ":password@ before the host",
            mended: master(server.url()),
        },
        Row {
            name: "a password in the place of the user",
            wrong: master(format!("redis://{SECRET}@{address}")),
            cause: "a user name but no password".into(),
            remedy: ":password@ before the host",
            mended: master(server.url()),
        },
        Row {
            name: "a wrong password",
            wrong: master(format!("redis://:old{SECRET}@{address}")),
            cause: "WRONGPASS".into(),
            remedy: "user name or password",
            mended: master(server.url()),
        },
        Row {
            name: "a variable as the password",
            wrong: master(format!("redis://:${{{SECRET}}}@{address}")),
            cause: "not replaced".into(),
            remedy: "its value",
            mended: master(server.url()),
        },
        Row {
            name: "a database out of range",
            wrong: master(format!("{}/16", server.url())),
            cause: "DB index is out of range".into(),
            remedy: "put a database into the URL that exists",
            mended: master(format!("{}/15", server.url())),
        },
    ])
    .await
}

async fn kinds() -> Vec<String> {
    let primary = Server::start().await;
    let port = primary.addr().port();
    let replica = Server::start_with(&["--replicaof", "127.0.0.1", &port.to_string()]).await;
    let unused = Port::reserve();
    let sentinel = watching(port, &[]).await;
    let misleading = watching(unused.number(), &[]).await;
    let group = |name: &str, sentinel: &Server| {
        let url = sentinel.url();
        format!("[[sentinel]]\nmaster = \"redis://{name}\"\nsentinels = [{url:?}]\n")
    };
    flaws_of([
        Row {
            name: "a reader endpoint",
            wrong: master(replica.url()),
            cause: "it is a replica".into(),
            remedy: "its primary",
            mended: master(primary.url()),
        },
        Row {
            name: "a sentinel as a master",
            wrong: master(sentinel.url()),
            cause: "it is a sentinel".into(),
            remedy: "sentinel = [{ master = \"redis://NAME-OF-THE-GROUP\"",
            mended: group(GROUP, &sentinel),
        },
        Row {
            name: "a master as a sentinel",
            wrong: group(GROUP, &primary),
            cause: "unknown command".into(),
            remedy: "under `masters`",
            mended: master(primary.url()),
        },
        Row {
            name: "a group that the sentinel does not know",
            wrong: group("other", &sentinel),
            cause: "knows no \"other\"".into(),
            remedy: "SENTINEL MASTERS",
            mended: group(GROUP, &sentinel),
        },
        Row {
            name: "a sentinel that announces an unreachable address",
            wrong: group(GROUP, &misleading),
            cause: format!("found at 127.0.0.1:{}", unused.number()),
            remedy: "unless that server is down, clients may need another address",
            mended: group(GROUP, &sentinel),
        },
    ])
    .await
}

async fn cluster(shards: &Shards) -> Vec<String> {
    // The first node serves the lowest slots. The lock has the name of the row, in slot 15 495.
    let node = shards.nodes[0].url();
    flaws_of([Row {
        name: "{a} node of a cluster as a master",
        wrong: master(&node),
        cause: "one node of a cluster".into(),
        remedy: "under `cluster`",
        mended: format!("[cluster]\nnodes = [{node:?}]\nmasters = 3\n"),
    }])
    .await
}

async fn tls(authority: &Authority) -> Vec<String> {
    if !cfg!(feature = "tls") {
        return Vec::new();
    }
    let trust = format!("tls-ca-file = {:?}\n", authority.certificate("authority"));
    let identity = format!(
        "tls-cert-file = {:?}\ntls-key-file = {:?}\n",
        authority.certificate("here"),
        authority.key("here")
    );
    let server = Server::start_with(&["--requirepass", SECRET]).await;
    let secure = authority
        .serve(&server, "here", &["tls-auth-clients", "no"])
        .await
        .replace("://", &format!("://:{SECRET}@"));
    let strict_server = Server::start().await;
    let strict = authority
        .serve(&strict_server, "here", &["tls-auth-clients", "yes"])
        .await;
    let (listener, plain) = listen().await;
    let sent = relay(listener, server.addr());
    let flaws = flaws_of([
        Row {
            name: "no TLS to a TLS port",
            wrong: master(secure.replace("rediss", "redis")),
            cause: "closed the connection at once".into(),
            remedy: "use rediss://",
            mended: master(&secure) + &trust,
        },
        Row {
            name: "TLS to a port that stays silent",
            wrong: master(format!("rediss://:{SECRET}@{plain}")) + "connect-timeout = \"1s\"\n",
            cause: "no connection within".into(),
            remedy: "its TLS port",
            mended: master(&secure) + &trust,
        },
        Row {
            name: "TLS to a port that answers in plain text",
            wrong: master(format!("rediss://{}", answering("-ERR what?\r\n").await)),
            cause: "answered without TLS".into(),
            remedy: "its TLS port",
            mended: master(&secure) + &trust,
        },
        Row {
            name: "the way in which redis-py skips the verification",
            wrong: master(format!("{secure}?ssl_cert_reqs=none")),
            cause: "UnknownIssuer".into(),
            remedy: "#insecure",
            mended: master(format!("{secure}#insecure")),
        },
        Row {
            name: "no client certificate",
            wrong: master(&strict) + &trust,
            cause: "demands a client certificate".into(),
            remedy: "set tls-cert-file",
            mended: master(&strict) + &trust + &identity,
        },
    ])
    .await;
    let sent = String::from_utf8_lossy(&sent.lock().unwrap()).into_owned();
    assert!(!sent.is_empty(), "no client has dialled");
    assert!(!sent.contains(SECRET), "a login was tried without TLS");
    flaws
}

/// A sentinel refuses the keys of `max_pause`, as a narrow ACL would.
#[tokio::test]
async fn a_sentinel_as_a_master_is_not_blamed_on_an_acl() {
    let primary = Server::start().await;
    let sentinel = watching(primary.addr().port(), &[]).await;
    let host = Host::with_config(master(sentinel.url()));
    let run = "redquorum run job --verbose --max-pause 5s -w 2 -- true";
    let ran = host.run(run).await;
    ran.gave(69, "it is a sentinel").without("ACL");
}

#[tokio::test]
async fn a_cluster_node_as_a_plain_master_is_not_said_to_have_no_locks() {
    const FAULT: &str = "one node of a cluster";
    let (shards, fleet) = tokio::join!(Shards::start(3, 0), Fleet::start(2));
    // Only one of the nodes has the slot of the key, and answers reads of it.
    for node in shards.urls() {
        let host = Host::new(&[node]);
        for command in ["top -n 1", "top", "top --json", "list", "list --json"] {
            let ran = host.run(&format!("redquorum {command}")).await;
            assert_eq!(ran.gave(69, FAULT).out, "");
        }
        host.run("redquorum unlock a -y").await.gave(69, "");
        let who = host.run("redquorum who a --json").await.gave(0, FAULT);
        assert_eq!(who.json()["state"], "unclear");
    }

    let host = Host::new(&shards.urls()[..1]);
    let mut terminal = Terminal::open(&host).await;
    terminal.send("TERM=xterm redquorum top\n", FAULT).await;
    terminal.expect_status(69).await;
    assert!(terminal.is_restored());

    let host = Host::new(&[&fleet.urls()[..], &shards.urls()[..1]].concat());
    host.run("redquorum list").await.gave(0, "found no locks");
}
