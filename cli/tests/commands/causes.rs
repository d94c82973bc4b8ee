//! Set-ups in which `run` can't work, and the causes that it names.

use futures::future::join_all;
use rustix::process::Signal;

use crate::shell::Host;
use crate::support::fleet::Fleet;
use crate::support::imitation::Imitation;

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

#[tokio::test]
async fn a_waiter_names_a_fault_that_the_health_check_does_not_find() {
    let plain = Fleet::start(1).await;
    let kvrocks = Imitation::KVROCKS.in_front_of(plain[0].addr()).await;
    let without_info = Fleet::start(1).await;
    without_info[0].run("ACL SETUSER default -info").await;
    let restricted = Fleet::start(1).await;
    restricted[0].run("ACL SETUSER default -hincrby").await;

    let no_ids = "neither master_replid nor run_id";
    let kvrocks = format!("-m redis://{kvrocks} --no-quarantine");
    let cases = [
        (kvrocks.clone(), no_ids),
        (format!("{kvrocks} --quiet"), no_ids),
        (format!("{kvrocks} --once-per 1d"), no_ids),
        // The end of the quarantine would not help.
        (format!("-m {} -c long.toml", without_info[0].url()), no_ids),
        (format!("-m {}", restricted[0].url()), "the server refused"),
    ];
    let check = async |(flags, cause): &(String, &str)| {
        let host = Host::new(&[]);
        host.write("long.toml", "ttl = '1h'");
        let waiter = host.start(&format!("redquorum run a {flags} -- true 2>err"));
        host.wait_for("err", cause).await;
        waiter.signal(Signal::TERM);
        assert_eq!(waiter.status().await, Some(143));
    };
    join_all(cases.iter().map(check)).await;
}
