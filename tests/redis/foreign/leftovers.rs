//! Tokens that have no quorum, and together block one.

use super::builder;
use crate::support::client::connect;
use crate::support::fleet::Fleet;
use crate::support::inspect;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn two_leftovers_that_block_a_lock_are_listed_and_removable() {
    let fleet = Fleet::start(3).await;
    let tokens =
        [0, 1].map(|number| format!("0123456789ab0f8fad5bd9cb469fa16570867728950{number}"));
    for (server, token) in fleet.iter().zip(&tokens) {
        server.run(&format!("SETEX lock:a 600 {token}")).await;
    }
    let redlock = connect(builder(&fleet.urls())).await;
    redlock.lock("a").try_once().await.unwrap_err();
    redlock.settled().await;
    inspect::assert_free(&fleet.urls()[2..], "lock:a").await;

    let listed = redlock.list("").await.unwrap();
    let found = redlock.find("a").await.unwrap();
    for locks in [&listed, &found] {
        assert_eq!(locks.len(), 1, "{locks:?}");
        let holders = locks[0].holders.iter();
        let mut shown =
            Vec::from_iter(holders.map(|holder| format!("{} {}", holder.token, holder.state)));
        shown.sort();
        assert_eq!(
            shown,
            tokens.each_ref().map(|token| format!("{token} leftover"))
        );
    }
    assert_eq!(redlock.unlock(&found[0]).await.unwrap(), 2);
    fleet.assert_free("lock:a").await;
    drop(redlock.lock("a").try_once().await.unwrap());
}
