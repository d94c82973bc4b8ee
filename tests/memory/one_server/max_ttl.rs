//! Removing `max_ttl` client by client, once no lock has a long TTL.

use super::stoppable::{OLD_TTL, TTL, time_to_run};
use crate::helpers::*;

#[tokio::test(start_paused = true)]
async fn s13_a_restart_during_the_removal_of_max_ttl_gives_no_second_holder() {
    for count in [1, 3] {
        // A guard that is not extended stands for a holder that can't put its key back.
        for is_extended in [true, false] {
            let masters = &masters::<3>()[..count];
            let holder = builder(masters).max_ttl(OLD_TTL).build().unwrap();
            let mut request = holder.lock(KEY).ttl(TTL);
            if is_extended {
                request = request.auto_extend().max_hold(OLD_TTL);
            }
            let guard = request.try_once().await.unwrap();
            masters.iter().for_each(restart);
            let taken = time_to_run(&redlock(masters)).await;
            assert!(!guard.is_valid(), "two holders after {taken:?}");
            assert_eq!(taken > OLD_TTL, is_extended, "{taken:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_long_pause_ends_with_the_removal_of_max_ttl() {
    let masters = masters::<1>();
    let before = builder(&masters).max_ttl(OLD_TTL).build().unwrap();
    for (client, pause) in [(before, OLD_TTL), (redlock(&masters), TTL)] {
        restart(&masters[0]);
        assert_eq!(time_to_run(&client).await.as_secs(), pause.as_secs());
    }
}
