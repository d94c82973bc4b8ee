//! Read locks of one version, beside readers and writers of another.

use redquorum::{LockError, LockKind};

use super::*;

#[tokio::test]
async fn a_read_lock_and_a_released_writer_exclude_each_other() {
    let fleet = Fleet::start(3).await;
    let redlock = current(&fleet).await;
    let mut writer = Client::start(RELEASED, &fleet);
    let share = redlock.lock(RESOURCE).shared().auto_extend().await.unwrap();
    assert_eq!(writer.does("try").await, None);
    share.release().await.unwrap();
    writer.does("lock").await.unwrap();
    let refused = redlock.lock(RESOURCE).shared().try_once().await;
    assert!(matches!(refused, Err(LockError::Taken { .. })));
}

#[tokio::test]
async fn released_read_locks_are_recognised() {
    let (fleet, [mut old, mut new]) = start_both([RELEASED, CURRENT]).await;
    old.does("share").await.unwrap();
    assert_eq!(new.does("try").await, None);
    new.does("share").await.unwrap();
    let locks = current(&fleet).await.find(RESOURCE).await.unwrap();
    assert_eq!(
        (locks[0].kind, locks[0].holders.len()),
        (LockKind::Shared, 2)
    );
    new.does("release").await;
    old.does("extend").await.unwrap();
    old.does("release").await;
    new.does("lock").await.unwrap();
}
