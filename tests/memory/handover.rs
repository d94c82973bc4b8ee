//! `detach` and `resume`.

use std::time::Duration;

use redquorum::{DetachError, Fault, Guard, HolderState, LockError, MemoryMaster, Ticket};
use tokio::time::{sleep, timeout};

use crate::setup::{
    KEY, assert_backed, assert_no_keys, builder, delay, having, heal, masters, ms, redlock,
};

const TTL: Duration = Duration::from_secs(60);

async fn detached(masters: &[MemoryMaster]) -> Ticket {
    let guard = redlock(masters).lock(KEY).await.unwrap();
    guard.detach(TTL).await.unwrap()
}

async fn assert_gone(masters: &[MemoryMaster], ticket: &Ticket) {
    let error = redlock(masters).resume(ticket).await.unwrap_err();
    assert!(matches!(error, LockError::TicketGone { .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_ticket_keeps_the_lock_and_its_numbers_and_works_once() {
    for count in [1, 2, 5, 64] {
        let masters = &masters::<64>()[..count];
        let (web, worker) = (redlock(masters), redlock(masters));
        let guards: [Guard; 3] = [
            web.lock(b"a.\xff")
                .auto_extend()
                .min_hold(9 * TTL)
                .await
                .unwrap(),
            web.lock("b").auto_extend().fenced().await.unwrap().into(),
            web.lock("c").auto_extend().one_of(7).await.unwrap().into(),
        ];
        for guard in guards {
            let old = guard.lease();
            let ticket = format!("{}\n", guard.detach(TTL).await.unwrap())
                .parse()
                .unwrap();
            assert!(!old.is_valid());
            sleep(TTL / 2).await;
            web.lock(old.resource()).try_once().await.unwrap_err();
            assert_eq!(
                web.list("").await.unwrap()[0].holders[0].state,
                HolderState::Detached
            );
            let guard = worker.resume(&ticket).auto_extend().await.unwrap();
            assert_eq!(guard.lease().fencing_token(), old.fencing_token());
            assert_eq!(guard.lease().permit(), old.permit());
            assert_gone(masters, &ticket).await;
            sleep(TTL).await;
            guard.release().await.unwrap();
            assert_gone(masters, &ticket).await;
        }
        assert_eq!(web.list("").await.unwrap(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn an_expired_ticket_does_not_touch_the_next_holder() {
    let masters = masters::<3>();
    let ticket = detached(&masters).await;
    sleep(TTL).await;
    assert_gone(&masters, &ticket).await;
    let next = redlock(&masters).lock(KEY).try_once().await.unwrap();
    assert_gone(&masters, &ticket).await;
    assert_eq!(having(&masters, next.token()), 3);
}

#[tokio::test(start_paused = true)]
async fn every_damaged_ticket_is_refused() {
    let guard = redlock(&masters::<1>()).lock(KEY).fenced().await.unwrap();
    let text = guard.detach(TTL).await.unwrap().to_string();
    for index in 0..text.len() {
        text[..index].parse::<Ticket>().unwrap_err();
        for other in ["", "0", "1", ".", "é", "+"] {
            let damaged = [&text[..index], other, &text[index + 1..]].concat();
            assert_eq!(
                damaged.parse::<Ticket>().is_ok(),
                damaged == text,
                "{damaged}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_ticket_survives_an_outage_and_a_master_that_missed_the_swap_is_cleaned_up() {
    let masters = masters::<3>();
    let (ticket, worker) = (detached(&masters).await, redlock(&masters));
    masters[..2].iter().for_each(MemoryMaster::cut_off);
    let error = worker.resume(&ticket).await.unwrap_err();
    assert!(
        matches!(error.cause(), LockError::NoQuorum { .. }),
        "{error}"
    );
    masters[0].resume();
    let guard = worker.resume(&ticket).await.unwrap();
    assert_backed(&guard, &masters);
    guard.release().await.unwrap();
    heal(&masters).await;
    assert_no_keys(&masters);
}

/// Master 0 comes back with the ticket, and master 1 is made to look as if it had missed the swap.
#[tokio::test(start_paused = true)]
async fn s13_a_master_that_restarted_with_a_used_ticket_has_no_vote() {
    let masters = masters::<3>();
    let ticket = detached(&masters).await;
    let value = masters[0].get(KEY).unwrap();
    masters[0].save();
    let _guard = redlock(&masters).resume(&ticket).await.unwrap();
    masters[0].kill();
    masters[0].restart();
    masters[1].set(KEY, value, Some(TTL));
    let worker = builder(&masters).max_ttl(TTL).build().unwrap();
    let error = worker.resume(&ticket).wait(2 * TTL).await.unwrap_err();
    assert!(matches!(error, LockError::TicketGone { .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_lease_ends_before_the_swap_and_a_cancelled_detach_releases() {
    let masters = masters::<3>();
    let guard = redlock(&masters).lock(KEY).await.unwrap();
    delay(&masters, &[0, 5, 20]);
    let lease = guard.lease();
    let mut detach = Box::pin(guard.detach(TTL));
    // A quorum confirms the lock in 10 ms, and then the swap is sent.
    timeout(ms(11), &mut detach).await.unwrap_err();
    assert!(!lease.is_valid());
    drop(detach);
    heal(&masters).await;
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn a_refused_detach_returns_the_guard_and_a_failed_one_releases() {
    let masters = masters::<3>();
    let redlock = redlock(&masters);
    let refused = redlock.lock(KEY).shared().await.unwrap().detach(TTL).await;
    assert!(matches!(refused, Err(DetachError::Shared { guard }) if guard.is_valid()));
    let refused = redlock
        .lock(KEY)
        .await
        .unwrap()
        .detach(Duration::ZERO)
        .await;
    let Err(DetachError::Invalid { guard, .. }) = refused else {
        panic!("{refused:?}")
    };
    assert!(guard.is_valid());
    masters[..2].iter().for_each(MemoryMaster::stall);
    assert!(matches!(
        guard.detach(TTL).await,
        Err(DetachError::Lost { .. })
    ));
    heal(&masters).await;
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn a_ticket_stays_usable_while_one_of_its_masters_is_away() {
    let masters = masters::<3>();
    masters[2].cut_off();
    let ticket = detached(&masters).await;
    masters[2].resume();
    masters[1].cut_off();
    let error = redlock(&masters).resume(&ticket).await.unwrap_err();
    assert!(
        matches!(error.cause(), LockError::NoQuorum { .. }),
        "{error}"
    );
    masters[1].resume();
    assert!(redlock(&masters).resume(&ticket).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_ticket_stays_usable_while_one_of_its_masters_is_in_quarantine() {
    let masters = masters::<3>();
    masters[2].cut_off();
    let ticket = detached(&masters).await;
    masters[2].resume();
    masters[0].save();
    masters[0].kill();
    masters[0].restart();
    let worker = redlock(&masters);
    let error = worker.resume(&ticket).try_once().await.unwrap_err();
    assert!(matches!(error, LockError::NoQuorum { .. }), "{error}");
    let fault = error.report().unwrap().first_fault();
    assert!(matches!(fault, Some(Fault::Quarantined { .. })), "{error}");
    assert_backed(&worker.resume(&ticket).await.unwrap(), &masters);
}

#[tokio::test(start_paused = true)]
async fn s20_a_lock_can_be_detached_after_its_masters_restarted() {
    for count in [1, 2, 5] {
        let masters = &masters::<5>()[..count];
        let guard = redlock(masters).lock(KEY).fenced().await.unwrap();
        sleep(ms(100)).await;
        masters.iter().for_each(MemoryMaster::kill);
        masters.iter().for_each(MemoryMaster::restart);
        sleep(ms(100)).await;
        let ticket = guard.detach(TTL).await.unwrap();
        assert_backed(&redlock(masters).resume(&ticket).await.unwrap(), masters);
    }
}

#[tokio::test(start_paused = true)]
async fn s13_a_master_that_restarts_just_before_the_swap_has_no_vote() {
    let masters = masters::<1>();
    let ticket = detached(&masters).await;
    masters[0].save();
    // The turn and the check take 20 ms each.
    delay(&masters, &[10]);
    tokio::join!(assert_gone(&masters, &ticket), async {
        sleep(ms(35)).await;
        masters[0].kill();
        masters[0].restart();
    });
}
