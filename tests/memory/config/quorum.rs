//! The size of the quorum: its default, and which sizes are accepted (S1).

use crate::helpers::*;

#[test]
fn s01_a_quorum_is_more_than_half_and_no_more_than_all() {
    for (count, smallest) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)] {
        let all: [_; 5] = masters();
        let all = &all[..count];
        for needed in 0..=6 {
            let built = builder(all).quorum(needed).build();
            match built {
                Ok(_) => assert!(needed >= smallest && needed <= count),
                Err(error) => {
                    assert!(needed < smallest || needed > count, "{error}");
                    let says = format!("the smallest that is safe is {smallest}");
                    assert_contains!(error, &says);
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s01_the_default_quorum_of_four_masters_is_three() {
    let masters = masters::<4>();
    take_elsewhere(&masters[..1], None);
    let redlock = redlock(&masters);
    assert_eq!(redlock.lock(KEY).try_once().await.unwrap().granted(), 3);
    take_elsewhere(&masters[..2], None);
    assert!(redlock.lock(KEY).try_once().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn s01_a_larger_quorum_is_kept_to() {
    let masters = masters::<5>();
    let redlock = builder(&masters).quorum(4).build().unwrap();
    take_elsewhere(&masters[..1], None);
    assert!(redlock.lock(KEY).try_once().await.is_ok());
    take_elsewhere(&masters[..2], None);
    assert!(redlock.lock(KEY).try_once().await.is_err());
}
