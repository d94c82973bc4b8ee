//! Extensions that race with a release on real threads.
//!
//! `RQ_RACES` is the number of races (3 000).

use std::time::{Duration, Instant};

use futures::stream::{StreamExt, iter};

use crate::support::fleet::Fleet;
use crate::support::machine;
use crate::support::rng::random_share;
use crate::support::wait::{LIMIT, LONG_TTL};

/// A lock is extended to a long TTL in the background, and a master that lost
/// it is given it back, while it is released.
#[tokio::test]
async fn s10_s12_a_release_that_races_an_extension_leaves_nothing() {
    let _alone = machine::alone().await;
    const AT_A_TIME: usize = 32;
    let races = std::env::var("RQ_RACES").map_or(3_000, |races| races.parse().unwrap());
    let fleet = Fleet::start(5).await;
    let redlock = fleet.client().await;
    let forgets = fleet[0].connection().await;
    let began = Instant::now();
    let extensions: u64 = iter(0..races)
        .map(|race| {
            let request = redlock.lock(format!("race:{race}")).ttl(LONG_TTL);
            let mut forgets = forgets.clone();
            async move {
                let lock = request.auto_extend().await.unwrap();
                let delete = redis::cmd("DEL").arg(lock.resource()).to_owned();
                delete.query_async::<()>(&mut forgets).await.unwrap();
                // The keeper finds it too short, and extends it at once.
                lock.extend(LIMIT).await.unwrap();
                let until = Instant::now() + Duration::from_millis(20).mul_f64(random_share());
                while Instant::now() < until {
                    tokio::task::yield_now().await;
                }
                let extended = lock.remaining() > LIMIT;
                lock.release().await.unwrap();
                u64::from(extended)
            }
        })
        .buffer_unordered(AT_A_TIME)
        .fold(0, async |sum, extended| sum + extended)
        .await;
    println!(
        "{races} races in {:?}: the extension was over at the release in {extensions}",
        began.elapsed()
    );
    redlock.settled().await;
    fleet.assert_no_keys().await;
}
