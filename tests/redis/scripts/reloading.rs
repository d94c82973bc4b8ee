//! Scripts that a master has lost are sent again.

use redquorum::Wait;

use crate::support::fleet::Fleet;
use crate::support::kind::Kind;
use crate::support::wait::{LONG_TTL, finished};

#[tokio::test]
async fn a_master_that_has_lost_its_scripts_is_given_all_of_them_with_the_next_release() {
    let fleet = Fleet::start(1).await;
    let server = &fleet[0];
    // Newer servers would get the release without a script.
    let release = server.release_command().await;
    server
        .run(&format!("ACL SETUSER default -{release} +evalsha"))
        .await;
    let redlock = fleet.client().await;
    // The scripts of extensions would change the count.
    let lock = || redlock.lock("a").ttl(LONG_TTL);
    let unknown = async || {
        let errors = server.info("errorstats", "errorstat_NOSCRIPT").await;
        errors.unwrap_or_default()
    };
    lock().await.unwrap().release().await.unwrap();
    server.run("SCRIPT FLUSH").await;
    lock().await.unwrap().release().await.unwrap();
    let before = unknown().await;
    assert_eq!(before, "count=1");
    let fenced = lock().fenced().await.unwrap();
    fenced.release().await.unwrap();
    let share = lock().shared().await.unwrap();
    share.release().await.unwrap();
    assert_eq!(unknown().await, before);
}

#[tokio::test]
async fn scripts_that_a_master_has_lost_are_sent_again() {
    let fleet = Fleet::start(1).await;
    let redlock = fleet.client().await;
    for kind in Kind::ALL {
        fleet[0].run("SCRIPT FLUSH").await;
        let call = kind.call(&redlock, &format!("{kind:?}"));
        let held = finished(call.acquire(Wait::No)).await.unwrap();
        if kind.has_guard() {
            fleet[0].run("SCRIPT FLUSH").await;
            held.guards()[0].extend(LONG_TTL).await.unwrap();
        }
        fleet[0].run("SCRIPT FLUSH").await;
        held.release().await.unwrap();
    }
}
