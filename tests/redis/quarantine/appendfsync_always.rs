//! A master that syncs every write forgets no lock, so a restart costs it no quarantine (S13).

use super::restarts::EVERYSEC;
use super::*;
use crate::support::client::connect;
use crate::support::server::DURABLE;

#[tokio::test]
async fn s13_masters_that_sync_always_are_exempt_from_the_quarantine() {
    let mut server = Server::start_with(DURABLE).await;
    server.mark_data("").await;
    let redlock = connect(long_quarantine([server.url()])).await;
    let lock = redlock.lock("a").await.unwrap();
    server.restart().await;
    assert_eq!(server.get("a").await, Some(lock.token().into()));
    assert!(verdict(&redlock).await.votes());
    lock.extend(LONG).await.unwrap();
    lock.release().await.unwrap();
    drop(redlock.lock("another").try_once().await.unwrap());
}

#[tokio::test]
async fn s13_a_master_that_syncs_always_is_in_quarantine_once_and_not_after_a_restart() {
    // It takes a while to load its keys, and answers little until then.
    let slow = [DURABLE, &["--key-load-delay", "100"]].concat();
    let mut server = Server::start_with(&slow).await;
    let fill = "for key = 1, 4096 do redis.call('SET', key, key) end";
    inspect::ask::<()>(&server.url(), redis::cmd("EVAL").arg(fill).arg(0)).await;
    let running = cold(long_quarantine([server.url()]));
    assert!(!verdict(&running).await.votes());
    until_aged(&running, 2 * SECOND).await;
    server.restart().await;
    assert!(age(&running).await >= 2 * SECOND);
    // A second is lost to rounding.
    assert!(age(&cold(long_quarantine([server.url()]))).await >= SECOND);
}

#[tokio::test]
async fn s13_a_master_that_does_not_sync_always_is_not_exempt() {
    let rewrites = [DURABLE, &["--no-appendfsync-on-rewrite", "yes"]].concat();
    for args in [EVERYSEC, &["--appendfsync", "always"], &rewrites] {
        let server = Server::start_with(args).await;
        server.mark_data("").await;
        let redlock = cold(long_quarantine([server.url()]));
        assert!(!verdict(&redlock).await.votes(), "{args:?}");
    }
}
