//! An extension lengthens a key's life, and never shortens it.

use redquorum::ExtendError;

use crate::support::client;
use crate::support::fleet::Fleet;
use crate::support::time::SECOND;
use crate::support::wait::{LONG_TTL, eventually};

/// The first extension is held up on a connection that is lost, and that nobody may kill at the
/// server. It arrives when a longer one has been confirmed on a new connection.
#[tokio::test]
async fn s09_s10_an_extension_that_comes_late_shortens_no_lock() {
    let fleet = Fleet::start(1).await;
    let all_but_kill = "-client +client|id +client|tracking +client|caching";
    fleet[0]
        .run(&format!("ACL SETUSER default {all_but_kill}"))
        .await;
    let proxy = fleet.proxies().await.remove(0);
    let redlock = client::connect(proxy.builder().ttl(LONG_TTL)).await;
    let lock = redlock.lock("a").ttl(LONG_TTL).await.unwrap();

    proxy.hold_requests_with("2000");
    let held_up = lock.extend(2 * SECOND).await.unwrap_err();
    assert_matches!(held_up, ExtendError::Unknown { .. });
    // On the old connection, the next extension would wait behind it, and make up for it.
    client::until_all_vote(&redlock).await;
    lock.extend(2 * LONG_TTL).await.unwrap();

    let before = fleet[0].commandstats("eval").await;
    proxy.release_held();
    let has_arrived = async || fleet[0].commandstats("eval").await > before;
    eventually("the first arrives", has_arrived).await;
    assert!(fleet[0].ask::<u64>("TTL a").await > LONG_TTL.as_secs());
    drop(lock);
    fleet.assert_no_keys().await;
}
