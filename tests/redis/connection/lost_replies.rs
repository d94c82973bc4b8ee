//! One command's reply is lost or garbled, at each position of acquire, extend and release: no
//! wrong verdict, and no key left (S5).

use redquorum::{ExtendError, Guard, LockError, Redlock, ReleaseError};

use super::order::{comes_back, one_behind_a_proxy};
use crate::support::fleet::Fleet;
use crate::support::proxy::{Flow, Proxy};
use crate::support::server::Server;
use crate::support::wait::{LONG_TTL, eventually};
use crate::support::{self, client};

struct Masters {
    fleet: Fleet,
    proxies: Vec<Proxy>,
    redlock: Redlock,
}

/// Masters behind proxies, of which a quorum is all: each reply decides.
async fn masters(count: usize, quorum: usize) -> Masters {
    let fleet = Fleet::start(count).await;
    let proxies = fleet.proxies().await;
    let urls = proxies.iter().map(Proxy::url);
    let builder = support::builder().masters(urls).quorum(quorum);
    let redlock = client::connect(builder.ttl(LONG_TTL)).await;
    Masters {
        fleet,
        proxies,
        redlock,
    }
}

impl Masters {
    async fn hold(&self) -> Guard {
        self.fleet.hold(self.redlock.lock("a")).await
    }

    /// No key is left, and all masters vote again.
    async fn assert_recovered(&self) {
        self.fleet.assert_no_keys().await;
        client::until_all_vote(&self.redlock).await;
        self.redlock
            .lock("a")
            .try_once()
            .await
            .unwrap()
            .release()
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn s05_a_lost_reply_to_an_acquisition() {
    let masters = masters(3, 3).await;
    let proxy = &masters.proxies[1];
    proxy.lose_reply_to("SET");
    let refused = masters
        .redlock
        .lock("a")
        .retry(support::single_round())
        .await
        .unwrap_err();
    assert_matches!(refused, LockError::NoQuorum { .. });
    masters.assert_recovered().await;
}

/// Scripts that a server has lost are sent again, and nothing else is.
#[tokio::test]
async fn s07_a_set_is_sent_once_whatever_the_server_says() {
    let masters = masters(3, 3).await;
    masters.proxies[0].replace_reply_to("SET", b"-NOSCRIPT No matching script.\r\n");
    let before = masters.fleet[0].commandstats("set").await;
    masters.redlock.lock("a").try_once().await.unwrap_err();
    masters.redlock.settled().await;
    assert_eq!(masters.fleet[0].commandstats("set").await, before + 1);
}

#[tokio::test]
async fn s05_s10_a_lost_reply_to_an_extension() {
    let masters = masters(3, 3).await;
    let proxy = &masters.proxies[1];
    let lock = masters.redlock.lock("a").ttl(LONG_TTL / 10).await.unwrap();
    proxy.lose_reply_to("EVAL");
    let undecided = lock.extend(LONG_TTL).await.unwrap_err();
    assert_matches!(undecided, ExtendError::Unknown { .. });
    assert!(lock.remaining() <= LONG_TTL / 10, "the deadline stands");
    eventually("another attempt succeeds", async || {
        lock.extend(LONG_TTL).await.is_ok()
    })
    .await;
    assert!(lock.remaining() > LONG_TTL / 2);
    assert_eq!(lock.release().await.unwrap().removed, 3);
    masters.fleet.assert_no_keys().await;
}

#[tokio::test]
async fn s05_s06_a_release_is_unconfirmed_if_lost_replies_leave_no_quorum() {
    let lose = async |quorum, lost: usize| {
        let masters = masters(3, quorum).await;
        let lock = masters.hold().await;
        let mute = &masters.proxies[..lost];
        mute.iter().for_each(|proxy| proxy.replies(Flow::BlackHole));
        let error = lock.release().await.unwrap_err();
        mute.iter().for_each(|proxy| proxy.replies(Flow::Pass));
        assert_matches!(error, ReleaseError::Unconfirmed { .. });
        masters.assert_recovered().await;
    };
    tokio::join!(lose(3, 1), lose(2, 2));
}

/// The repeated release finds no key, which is no sign that the lock was lost.
#[tokio::test]
async fn s05_s06_a_release_that_is_repeated_on_new_connections_reports_no_loss() {
    let masters = masters(3, 2).await;
    let lock = masters.hold().await;
    let release = masters.fleet[0].release_command().await;
    let mute = &masters.proxies[..2];
    mute.iter().for_each(|proxy| proxy.lose_reply_to(release));
    let released = lock.release().await;
    eventually("both replies are lost", async || {
        mute.iter().all(|proxy| proxy.replies_lost() == 1)
    })
    .await;
    assert!(
        !matches!(released, Err(ReleaseError::NotHeld { .. })),
        "{released:?}"
    );
    masters.fleet.assert_no_keys().await;
}

#[tokio::test]
async fn s05_a_lost_reply_of_a_minority_changes_nothing() {
    let lose = async |master: usize| {
        let masters = masters(3, 2).await;
        let release = masters.fleet[0].release_command().await;
        masters.proxies[master].lose_reply_to(["SET", "EVAL", release][master]);
        let lock = masters.redlock.lock("a").try_once().await.unwrap();
        lock.extend(LONG_TTL).await.unwrap();
        lock.release().await.unwrap();
        masters.assert_recovered().await;
    };
    tokio::join!(lose(0), lose(1), lose(2));
}

#[tokio::test]
async fn s07_a_reset_in_the_middle_of_a_lock_leaves_nothing() {
    let server = Server::start().await;
    let (proxy, redlock) = one_behind_a_proxy(&server).await;
    for word in ["SET", server.release_command().await] {
        for _ in 0..5 {
            proxy.reset_at_reply_to(word);
            if let Ok(lock) = redlock.lock("a").try_once().await {
                let _ = lock.release().await;
            }
            comes_back(&redlock, &server).await;
        }
    }
    assert_eq!(proxy.replies_lost(), 10);
}

#[tokio::test]
async fn s07_garbage_is_a_broken_connection_and_no_vote() {
    let server = Server::start().await;
    let (proxy, redlock) = one_behind_a_proxy(&server).await;
    let garbage: [&[u8]; 6] = [
        b"?what\r\n",
        b"+OK",
        b"$5\r\nab\r\n",
        b":1\r\n:1\r\n",
        b"+MAYBE\r\n",
        b"*1\r\n+OK\r\n",
    ];
    for garbage in garbage {
        proxy.replace_reply_to("SET", garbage);
        let refused = redlock
            .lock("a")
            .retry(support::single_round())
            .await
            .unwrap_err();
        assert_matches!(refused, LockError::NoQuorum { .. });
        comes_back(&redlock, &server).await;
    }
}
