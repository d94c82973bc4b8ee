//! The recipe of `docs/migrating.md`: an auto-extended guard in place of a TTL of 60 s.

use std::future::pending;
use std::time::Duration;

use redquorum::{LockError, MemoryMaster, Redlock, Wait};
use tokio::time::{Instant, sleep};

use super::ports::guard::run_or_skip;
use super::unstoppable::time_to_grant;
use crate::helpers::*;

const OLD_TTL: Duration = Duration::from_secs(60);

async fn connect(masters: &[MemoryMaster]) -> Redlock {
    let builder = Redlock::builder().memory_masters(masters);
    builder.connect().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_error_and_the_manual_give_the_same_advice_for_a_long_ttl() {
    let masters = masters::<1>();
    masters[0].kill();
    masters[0].restart();
    let builder = Redlock::builder().memory_masters(&masters).ttl(OLD_TTL);
    let error = builder.connect().await.unwrap_err().to_string();
    for text in [
        error.as_str(),
        include_str!("../../../docs/migrating.md"),
        include_str!("../../../docs/production.md"),
        include_str!("../../../docs/tutorial.md"),
    ] {
        assert_contains!(text, "the default TTL and `auto_extend` with `max_hold`");
    }
}

#[tokio::test(start_paused = true)]
async fn a_hung_holder_blocks_others_for_the_old_ttl_and_up_to_10_s_more() {
    let masters = masters::<1>();
    let (holder, rival) = tokio::join!(connect(&masters), connect(&masters));
    let took = tokio::select! {
        biased;
        result = run_or_skip(&holder, KEY, pending()) => panic!("{result:?}"),
        took = time_to_grant(&rival, KEY) => took,
    };
    assert!((60..=70).contains(&took.as_secs()), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn the_port_of_acquire_outwaits_a_holder_but_not_a_dead_server() {
    let masters = masters::<1>();
    let (holder, waiter) = tokio::join!(connect(&masters), connect(&masters));
    let _held = holder.lock(KEY).auto_extend().await.unwrap();
    let request = waiter.lock(KEY).auto_extend().max_hold(OLD_TTL);
    let waiting = request.wait(Wait::Forever).max_outage(ms(60_000));
    let (result, killed) = tokio::join!(waiting, async {
        sleep(5 * OLD_TTL).await;
        masters[0].kill();
        Instant::now()
    });
    let error = result.unwrap_err();
    assert_matches!(error.cause(), LockError::NoQuorum { .. });
    assert!((60..=63).contains(&killed.elapsed().as_secs()));
}
