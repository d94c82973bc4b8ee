//! What the command says of the ledger, and that the subcommands that only look leave it alone.

use crate::shell::Host;
use crate::support::fleet::Fleet;
use crate::support::server::Server;

const LEDGER: &str = "{ledger-0}:since";
const CACHE: [&str; 4] = ["--maxmemory", "4mb", "--maxmemory-policy", "volatile-lru"];

/// A host whose quarantine is on, and lasts a second.
fn with_quarantine(server: &Server) -> Host {
    let host = Host::new(&[server.url()]);
    let config = format!("masters = ['{}']\nmax-ttl = '1s'", server.url());
    host.write("config.toml", config);
    host
}

async fn until_up(host: &Host) {
    host.run("until redquorum status; do sleep 0.1; done")
        .await
        .gave(0, "");
}

#[tokio::test]
async fn status_warns_of_markers_without_a_copy_until_they_are_read() {
    let (host, fleet) = Host::with_masters(1).await;
    let run = "redquorum run job --once a -q -- true";
    host.run(run).await.gave(0, "");
    fleet.run("CONFIG SET maxmemory-policy volatile-lru").await;
    fleet.run("CONFIG SET maxmemory 4mb").await;
    let status = "redquorum status --strict --accept-risk no-quarantine";
    host.run(status)
        .await
        .gave(78, "markers without a copy in the ledger (at least 1)");
    host.run(run).await;
    host.run(status)
        .await
        .gave(0, "new runs are refused from 5");

    fleet.run(&format!("EXPIRE {LEDGER} 3600")).await;
    host.run(status).await.gave(78, "has a TTL on its ledger");
}

#[tokio::test]
async fn subcommands_that_only_look_write_nothing() {
    for arguments in [&CACHE[..], &[]] {
        let server = Server::start_with(arguments).await;
        let host = with_quarantine(&server);
        until_up(&host).await;
        for is_flushed in [false, true] {
            for command in ["who a", "list", "top --count 1"] {
                host.run(&format!("redquorum {command}")).await;
            }
            let status = host.run("redquorum status").await.gave(0, "");
            assert_eq!(status.out.contains("has been flushed"), is_flushed);
            assert_eq!(server.keys().await, Vec::<Vec<u8>>::new());
            server.run("FLUSHALL").await;
        }
    }
}

#[tokio::test]
async fn a_user_that_may_only_read_sees_an_evicted_lock_after_one_error() {
    let fleet = Fleet::start_with(1, &CACHE).await;
    let host = Host::new(&fleet.urls());
    host.run("redquorum run a --min-hold 1h --owner worker -- true")
        .await
        .gave(0, "");
    fleet.run("DEL a").await;
    fleet.run("ACL SETUSER reader on >secret ~* +@read").await;
    let masters = format!("--masters redis://reader:secret@{}", fleet[0].addr());
    let refused = host.run(&format!("redquorum who a {masters}")).await;
    let words = refused.err.split([' ', ')', ',', ':']);
    let rules = Vec::from_iter(words.filter(|word| word.starts_with('+')));
    fleet
        .run(&format!("ACL SETUSER reader {}", rules.join(" ")))
        .await;
    for command in ["who a", "list"] {
        let ran = host.run(&format!("redquorum {command} {masters}")).await;
        assert!(ran.out.contains("worker"), "{refused:?}, {ran:?}");
    }
    assert_eq!(fleet[0].get("a").await, None);
}

#[tokio::test]
async fn a_short_wait_leaves_out_the_quarantine_after_an_evicted_ledger() {
    let server =
        Server::start_with(&["--maxmemory", "4mb", "--maxmemory-policy", "allkeys-lru"]).await;
    let host = with_quarantine(&server);
    until_up(&host).await;
    host.write("config.toml", format!("masters = ['{}']", server.url()));
    server.run("SET cached 1").await;
    server.run("CONFIG SET maxmemory 1").await;
    server.run("CONFIG SET maxmemory 4mb").await;
    host.run("redquorum run a -w 0s -- true")
        .await
        .gave(69, "allkeys-lru may have evicted");
    let ran = host.run("redquorum run a -w 2 -- echo ran").await;
    assert_eq!(ran.gave(0, "").out, "ran\n");
}
