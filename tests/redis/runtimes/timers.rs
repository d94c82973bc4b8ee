//! Timers belong to a runtime, which may be paused, or have no timer.

use std::time::Duration;

use futures::FutureExt;
use redquorum::{LossReason, Wait};
use tokio::runtime::Builder;
use tokio::time::{Instant, pause};

use crate::support::fleet::Fleet;
use crate::support::runtime::current_thread;

#[test]
fn a_runtime_without_a_timer_can_wait_for_a_loss_and_for_releases() {
    let main = current_thread();
    let fleet = main.block_on(Fleet::start(1));
    let redlock = fleet.cold_client();
    let guard = main.block_on(redlock.lock("a").into_future()).unwrap();
    main.block_on(fleet[0].wipe());
    Builder::new_current_thread()
        .build()
        .unwrap()
        .block_on(async {
            assert_matches!(guard.lost().await, LossReason::Gone { .. });
            drop(guard);
            redlock.settled().await;
        });
}

#[tokio::test]
async fn waiting_for_a_loss_does_not_move_a_paused_clock() {
    let fleet = Fleet::start(1).await;
    let guard = fleet.client().await.lock("a").await.unwrap();
    pause();
    let began = Instant::now();
    let mut connection = fleet[0].client().get_connection().unwrap();
    let mut lost = Box::pin(guard.lost());
    assert_eq!((&mut lost).now_or_never(), None);
    redis::cmd("DEL").arg("a").exec(&mut connection).unwrap();
    lost.await;
    assert_eq!(began.elapsed(), Duration::ZERO);
}

const CAUSE: &str = "tokio's clock is paused";

#[tokio::test]
async fn errors_name_the_clock_only_while_it_is_paused() {
    for count in [1, 3] {
        let mut fleet = Fleet::start(count).await;
        let redlock = fleet.client().await;
        let guard = redlock.lock("held").await.unwrap();
        // A running server would sometimes win the race.
        fleet.iter_mut().for_each(|server| server.stop());
        tokio::time::pause();
        let mut messages = vec![guard.release().await.unwrap_err().to_string()];
        for wait in [Wait::No, Wait::For(Duration::from_secs(15))] {
            messages.push(redlock.lock("a").wait(wait).await.unwrap_err().to_string());
        }
        for message in messages {
            assert_contains!(message, CAUSE);
        }
        tokio::time::resume();
        let error = redlock.lock("a").try_once().await.unwrap_err();
        assert!(!error.to_string().contains(CAUSE), "{error}");
    }
}
