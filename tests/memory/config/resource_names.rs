//! Which resource names are accepted, and the keys that they get under a prefix.

use redquorum::{InvalidRequest, LockError};

use crate::helpers::*;

#[tokio::test(start_paused = true)]
async fn an_empty_resource_is_refused() {
    let masters = masters::<3>();
    for builder in [builder(&masters), builder(&masters).key_prefix("lock:")] {
        let refused = builder.build().unwrap().lock("").await.unwrap_err();
        assert_matches!(refused, LockError::Invalid(InvalidRequest::EmptyResource));
    }
    assert_eq!(executed(&masters), [0; 3], "nothing was sent");
}

#[tokio::test(start_paused = true)]
async fn a_key_of_more_than_8_kib_is_refused_with_its_length() {
    let masters = masters::<3>();
    let redlock = builder(&masters).key_prefix("lock:").build().unwrap();
    let longest = [b'x'; 8 * 1024 - 5];
    drop(redlock.lock(longest).await.unwrap());
    let sent = executed(&masters);

    let refused = redlock.lock([&longest[..], b"x"].concat()).await;
    let LockError::Invalid(reason) = refused.unwrap_err() else {
        panic!("it can't be served");
    };
    let expected = InvalidRequest::KeyTooLong {
        length: 8193,
        longest: 8192,
    };
    assert_eq!(reason, expected);
    assert_contains!(reason, "8193");
    assert_eq!(executed(&masters), sent, "nothing was sent");
}

#[tokio::test(start_paused = true)]
async fn any_other_bytes_are_a_resource() {
    let (masters, redlock) = masters_and_client::<3>();
    let resources: [&[u8]; 6] = [
        &[b'x'; 8 * 1024],
        b"\0",
        b"nul\0in\0between",
        b"{braces}}{",
        b"\xff\xfe not UTF-8",
        b" \r\n",
    ];
    let mut locks = Vec::new();
    for resource in resources {
        let lock = redlock.lock(resource).try_once().await.unwrap();
        assert_eq!(lock.resource(), resource);
        assert_eq!(masters[1].get(resource).as_deref(), Some(lock.token()));
        assert!(redlock.lock(resource).try_once().await.is_err());
        locks.push(lock);
    }
    for lock in locks {
        assert_eq!(lock.release().await.unwrap().removed, 3);
    }
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn the_prefix_goes_before_the_resource_and_separates() {
    let masters = masters::<3>();
    let a = builder(&masters).key_prefix("a:").build().unwrap();
    let b = builder(&masters).key_prefix("b:").build().unwrap();
    let lock = a.lock("x").try_once().await.unwrap();
    assert_eq!(lock.resource(), b"x");
    assert_eq!(masters[0].get("a:x").as_deref(), Some(lock.token()));
    assert!(b.lock("x").try_once().await.is_ok());
}
