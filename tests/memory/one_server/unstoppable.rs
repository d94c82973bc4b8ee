//! What `docs/migrating.md` says of work that can't be stopped.

use std::future::pending;
use std::time::Duration;

use redquorum::{MemoryMaster, Redlock};
use tokio::time::{Instant, sleep, timeout};

use super::ports::unstoppable::{self, run_or_skip};
use crate::helpers::*;

const OLD_TTL: Duration = Duration::from_secs(15 * 60);

pub(super) async fn connect(masters: &[MemoryMaster]) -> Redlock {
    let builder = unstoppable::builder().memory_masters(masters);
    builder.connect().await.unwrap()
}

/// Makes an attempt every second, and returns how long it took until one was granted.
pub(super) async fn time_to_grant(redlock: &Redlock, key: &str) -> Duration {
    let began = Instant::now();
    while redlock.lock(key).try_once().await.is_err() {
        sleep(ms(1_000)).await;
    }
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_never_releases_blocks_others_for_the_old_ttl_even_if_its_caller_is_gone() {
    for count in [1, 2, 3] {
        let masters = &masters::<3>()[..count];
        let (holder, rival) = tokio::join!(connect(masters), connect(masters));
        let caller = run_or_skip(&holder, KEY, pending());
        timeout(ms(1_000), caller).await.unwrap_err();
        assert_eq!(time_to_grant(&rival, KEY).await, OLD_TTL - ms(1_000));
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_holder_outlasts_a_stall_or_a_restart_of_any_length_within_its_ttl() {
    for fail in [MemoryMaster::kill, MemoryMaster::cut_off] {
        for outage in [1, 12, 60, 600].map(Duration::from_secs) {
            let masters = masters::<1>();
            let (holder, rival) = tokio::join!(connect(&masters), connect(&masters));
            let master = masters[0].clone();
            let work = async move {
                sleep(ms(500)).await;
                fail(&master);
                sleep(outage).await;
                master.restart();
                assert!(time_to_grant(&rival, "other").await <= ms(11_000));
                let refused = rival.lock(KEY).try_once().await.unwrap_err();
                assert!(refused.is_busy(), "{refused}");
                Ok(())
            };
            assert!(run_or_skip(&holder, KEY, work).await.unwrap());
            assert_eq!(masters[0].get(KEY), None);
        }
    }
}
