//! URLs and lists of them, and what people paste from other clients and platforms in their place.

use super::helpers::row::{Row, User, assert_no_flaws, master, request};
use crate::shell::Host;
use crate::support::server::Server;

const URL: &str = "redis://:S3CRET@HOST";

/// What was pasted, the cause, the remedy, and the URL that follows from it. `HOST` stands for the
/// server's address.
#[rustfmt::skip]
const PASTED: &[(&str, &str, &str, &str)] = &[
    ("redis:6379", "Missing hostname", EXAMPLE, URL),
    ("unix://SOCKET?password=S3CRET", "not supported", "&pass=", "unix://SOCKET?pass=S3CRET"),
    ("redis://:S3CRET@${REDIS_HOST}:6379", "not allowed in host names", "without variables", URL),
    ("redis://redis://:S3CRET@HOST", "an @ after", "percent-encode", URL),
    ("redis://HOST?password=S3CRET", "not supported", "redis://user:password@host", URL),
    ("redis://app:S3CRET/#?%ff@HOST", "an @ after", "percent-encode", ENCODED),
];

/// The parser refuses these, and the error has an example.
const NO_URLS: &[&str] = &[
    "HOST",
    ":S3CRET@HOST",
    "/run/redis.sock",
    "tcp://:S3CRET@HOST",
    "tls://:S3CRET@HOST",
    "https://:S3CRET@HOST",
    "\"redis://:S3CRET@HOST\"",
    "${REDIS_URL}",
    "$REDIS_URL",
    "%REDIS_URL%",
    "REDIS_URL=redis://:S3CRET@HOST",
    "redis-cli -u redis://:S3CRET@HOST",
    "redis-cli -h 127.0.0.1 -a S3CRET",
    "redis-cli --tls -h 127.0.0.1 -a S3CRET",
    "HOST,password=S3CRET,ssl=False",
    "HOST,password=S3CRET=,ssl=True,abortConnect=False",
    "redis://::1:6379",
];

const EXAMPLE: &str = "redis://:password@host:6379, or rediss:// for TLS";

const ENCODED: &str = "redis://app:S3CRET%2F%23%3F%25ff@HOST";

#[tokio::test]
async fn what_is_no_url_is_explained() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("socket");
    let socket = socket.to_str().unwrap();
    let server = Server::start_with(&["--requirepass", "S3CRET", "--unixsocket", socket]).await;
    server
        .run("ACL SETUSER app on >S3CRET/#?%ff ~* allchannels +@all")
        .await;
    let address = server.addr().to_string();
    let setup = |url: &str| master(url.replace("HOST", &address).replace("SOCKET", socket));
    let mut flaws = Vec::new();
    let no_urls = NO_URLS
        .iter()
        .map(|text| (*text, "did not parse", EXAMPLE, URL));
    for (pasted, cause, remedy, mended) in no_urls.chain(PASTED.iter().copied()) {
        let row = Row {
            name: pasted,
            wrong: setup(pasted),
            cause: cause.into(),
            remedy,
            mended: setup(mended),
        };
        flaws.extend(row.flaws().await);
    }
    assert_no_flaws(&flaws);
}

#[tokio::test]
async fn what_is_harmless_works_as_it_was_pasted() {
    let server = Server::start().await;
    for pasted in [
        "valkey://HOST",
        " redis://HOST/ \n",
        "redis://HOST?ssl_cert_reqs=none",
        // This server has no password.
        URL,
    ] {
        let user = User::new(&master(pasted.replace("HOST", &server.addr().to_string())));
        let redlock = user.builder.connect().await.expect(pasted);
        assert_eq!(request(&redlock, "job").await, Ok(()), "{pasted}");
        let commands = "redquorum run job -- true && redquorum status";
        user.host.run(commands).await.gave(0, "1 of 1 masters vote");
    }
}

#[tokio::test]
async fn a_list_means_the_same_in_a_flag_a_variable_and_a_file() {
    let (host, fleet) = Host::with_masters(3).await;
    for separator in [",", ", ", ";", " ", "\r\n"] {
        let list = fleet.urls().join(separator) + separator;
        host.write(
            "list.toml",
            format!("\u{feff}masters = {list:?}\r\nmax_ttl = '1m'\r\nwait = 'forever'"),
        );
        for command in [
            format!("redquorum -m '{list}'"),
            format!("REDQUORUM_MASTERS='{list}' redquorum"),
            "redquorum -c list.toml".into(),
        ] {
            let status = host.run(&format!("{command} status --json")).await.json();
            let masters = status["masters"].as_array().unwrap().iter();
            let addresses = masters.map(|master| master["address"].as_str().unwrap());
            assert!(
                addresses.eq(fleet.iter().map(|server| server.addr().to_string())),
                "{status}"
            );
        }
    }
}

#[tokio::test]
async fn cluster_nodes_with_different_databases_are_refused() {
    let host = Host::new(&[]);
    for nodes in [
        "redis://:hunter2@127.0.0.1:1/2, redis://127.0.0.1:2",
        "redis://127.0.0.1:2, redis://:hunter2@127.0.0.1:1/2",
        "redis://127.0.0.1:1, redis://127.0.0.1:1/2",
    ] {
        let config = format!("cluster = {{ nodes = ['{nodes}'], masters = 3 }}");
        host.write("config.toml", config);
        // An empty name is refused before anything is sent.
        host.run("redquorum run '' -- true")
            .await
            .gave(65, "same database")
            .gave(65, "127.0.0.1:1")
            .without("hunter2");
    }
}
