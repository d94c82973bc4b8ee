//! What people paste from other clients and platforms in place of a URL.

use super::helpers::row::{Row, User, assert_no_flaws, master, request};
use crate::support::server::Server;

const URL: &str = "redis://:S3CRET@HOST";

/// What was pasted, the cause, the remedy, and the URL that follows from it. `HOST` stands for the
/// server's address.
#[rustfmt::skip]
const PASTED: &[(&str, &str, &str, &str)] = &[
    ("HOST", "no scheme", "redis://host:port", URL),
    ("redis:6379", "no scheme", "redis://host:port", URL),
    (":S3CRET@HOST", "no scheme", "redis://host:port", URL),
    ("/run/redis.sock", "a path", "unix:///path", "unix://SOCKET?pass=S3CRET"),
    ("tcp://:S3CRET@HOST", "scheme is unknown", "redis://host:port", URL),
    ("tls://:S3CRET@HOST", "scheme is unknown", "rediss://", URL),
    ("https://:S3CRET@HOST", "scheme is unknown", "rediss://", URL),
    ("redis://redis://:S3CRET@HOST", "two schemes", "remove the first", URL),
    ("\"redis://:S3CRET@HOST\"", "quotes", "remove", URL),
    ("${REDIS_URL}", "not replaced", "its value", URL),
    ("$REDIS_URL", "not replaced", "its value", URL),
    ("%REDIS_URL%", "not replaced", "its value", URL),
    ("redis://:S3CRET@${REDIS_HOST}:6379", "not replaced", "its value", URL),
    ("REDIS_URL=redis://:S3CRET@HOST", "text before", "only the URL", URL),
    ("redis-cli -u redis://:S3CRET@HOST", "command line", "only the URL", URL),
    ("redis-cli -h 127.0.0.1 -a S3CRET", "command line", "redis://:password@host:port", URL),
    ("HOST,password=S3CRET,ssl=False", "connection string", "redis://:password@host:port", URL),
    ("HOST,password=S3CRET=,ssl=True,abortConnect=False", "connection string", "rediss://", URL),
    ("redis://::1:6379", "IPv6", "redis://[::1]:6379", URL),
    ("redis://HOST?password=S3CRET", "not supported", "redis://user:password@host", URL),
    ("redis://app:S3CRET/#?%ff@HOST", "an @ after", "percent-encode", ENCODED),
];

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
    for &(pasted, cause, remedy, mended) in PASTED {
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
