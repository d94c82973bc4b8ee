//! A lock on real, healthy masters, from the request to the release.

use std::time::Duration;

use redquorum::{Builder, LockError, Redlock, ReleaseError, Vote, Wait};

use crate::support::kind::Kind;
use crate::support::masters::{shared, unique};
use crate::support::wait::{LONG_TTL, finished};
use crate::support::{self, client, inspect};

pub async fn builder() -> Builder {
    support::builder()
        .masters(shared().await.urls())
        .ttl(LONG_TTL)
}

pub async fn redlock() -> Redlock {
    client::connect(builder().await).await
}

/// How many masters have this value at the resource's own key.
pub async fn holding(resource: impl AsRef<[u8]>, value: &str) -> usize {
    let values = shared().await.get(resource).await;
    let same = |found: &&Option<Vec<u8>>| found.as_deref() == Some(value.as_bytes());
    values.iter().filter(same).count()
}

#[tokio::test]
async fn it_is_held_on_the_masters_until_it_is_released() {
    let resource = unique("lock");
    let holder = client::connect(client::patient(builder().await)).await;
    let lock = holder.lock(&resource).await.unwrap();
    assert!(lock.is_valid());
    assert!(lock.granted() >= 3);
    inspect::until_held(&shared().await.urls(), "", &lock.lease()).await;

    let refused = redlock()
        .await
        .lock(&resource)
        .try_once()
        .await
        .unwrap_err();
    assert_matches!(refused, LockError::Taken { needed: 3, .. });
    assert_eq!(refused.report().unwrap().count(Vote::Yes), 0);

    let released = lock.release().await.unwrap();
    assert!(released.removed >= 3 && released.masters == 5);
    shared().await.assert_free(&resource).await;
}

#[tokio::test]
async fn every_kind_of_lock_keeps_a_rival_out_on_five_masters() {
    let (holder, rival) = (redlock().await, redlock().await);
    for kind in Kind::ALL {
        let resource = unique("lock");
        let held = finished(kind.call(&holder, &resource).acquire(Wait::Forever)).await;
        let held = held.unwrap();
        let request = kind.rival().call(&rival, &resource);
        let refused = request.clone().acquire(Wait::No).await.unwrap_err();
        assert!(refused.is_busy(), "{kind:?}: {refused}");
        held.release().await.unwrap();
        // These two keep their key until the minimum hold or the period is over.
        if kind != Kind::MinHold {
            let next = finished(request.acquire(Wait::Forever)).await.unwrap();
            next.release().await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_waiter_gets_it_when_it_expires() {
    let resource = unique("lock");
    let redlock = redlock().await;
    let request = redlock.lock(&resource).wait(Wait::Forever);
    let first = finished(request.clone().ttl(Duration::from_millis(200)))
        .await
        .unwrap();
    let second = finished(request).await.unwrap();
    assert!(!first.is_valid());
    assert_eq!(first.remaining(), Duration::ZERO);
    let late = first.release().await.unwrap_err();
    assert_matches!(late, ReleaseError::NotHeld { .. });
    assert!(holding(&resource, second.token()).await >= 3);
    second.release().await.unwrap();
}

#[tokio::test]
async fn a_prefix_goes_before_the_resource() {
    let redlock = client::connect(builder().await.key_prefix("app:")).await;
    let resource = unique("lock");
    let lock = redlock.lock(&resource).await.unwrap();
    assert_eq!(lock.resource(), resource.as_bytes());
    assert!(holding(format!("app:{resource}"), lock.token()).await >= 3);
    assert_eq!(holding(&resource, lock.token()).await, 0);
    lock.release().await.unwrap();
}
