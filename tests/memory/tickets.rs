//! `detach` and `resume`.

use std::time::Duration;

use redquorum::{DetachError, Fault, Guard, HolderState, LockError, MemoryMaster, Retry, Ticket};
use tokio::time::{Instant, sleep, timeout};

use crate::helpers::{
    KEY, assert_backed, assert_no_keys, builder, delay, having, heal, masters, masters_and_client,
    ms, redlock, restart, restart_all,
};
use crate::max_pause::{PAUSE, QUARANTINE, limited};
use crate::outage::while_silent;
use crate::support::time::HOUR;

const TTL: Duration = Duration::from_secs(60);

async fn detached(masters: &[MemoryMaster]) -> Ticket {
    let guard = redlock(masters).lock(KEY).await.unwrap();
    guard.detach(TTL).await.unwrap()
}

async fn assert_gone(masters: &[MemoryMaster], ticket: &Ticket) {
    let error = redlock(masters).resume(ticket).await.unwrap_err();
    assert_matches!(error, LockError::TicketGone { .. });
}

#[tokio::test(start_paused = true)]
async fn a_ticket_keeps_the_lock_and_its_numbers_and_works_once() {
    for count in [1, 2, 5, 64] {
        let masters = &masters::<64>()[..count];
        let web = redlock(masters);
        let worker = redlock(masters);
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
    let ticket = detached(&masters).await;
    let worker = redlock(&masters);
    masters[..2].iter().for_each(MemoryMaster::cut_off);
    let error = worker.resume(&ticket).await.unwrap_err();
    assert_matches!(error.cause(), LockError::NoQuorum { .. });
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
    restart(&masters[0]);
    masters[1].set(KEY, value, Some(TTL));
    let worker = builder(&masters).max_ttl(TTL).build().unwrap();
    let error = worker.resume(&ticket).wait(2 * TTL).await.unwrap_err();
    assert_matches!(error, LockError::TicketGone { .. });
}

#[tokio::test(start_paused = true)]
async fn the_lease_ends_before_the_swap_and_a_cancelled_detach_releases() {
    let masters = masters::<3>();
    let guard = redlock(&masters).lock(KEY).await.unwrap();
    delay(&masters, &[0, 5, 20]);
    let lease = guard.lease();
    let mut detach = Box::pin(guard.detach(TTL));
    // A quorum confirms the lock in 10 ms, all masters in 40 more, and then the swap is sent.
    timeout(ms(51), &mut detach).await.unwrap_err();
    assert!(!lease.is_valid());
    drop(detach);
    heal(&masters).await;
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn a_refused_detach_returns_the_guard_and_a_failed_one_releases() {
    let (masters, redlock) = masters_and_client::<3>();
    let refused = redlock.lock(KEY).shared().await.unwrap().detach(TTL).await;
    assert_matches!(refused, Err(DetachError::Shared { guard }) if guard.is_valid());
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
    assert_matches!(guard.detach(TTL).await, Err(DetachError::Lost { .. }));
    heal(&masters).await;
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn a_short_ticket_reaches_every_master_at_a_distance() {
    for (each_way, ttl) in [([24, 24, 27], 500), ([100, 110, 120], 2_000)] {
        let masters = masters::<3>();
        let guard = redlock(&masters).lock(KEY).await.unwrap();
        delay(&masters, &each_way);
        let _ticket = guard.detach(ms(ttl)).await.unwrap();
        sleep(ms(2 * each_way[2])).await;
        let value = masters[0].get(KEY).unwrap();
        assert_eq!(having(&masters, &value), 3, "{each_way:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_ticket_stays_usable_while_one_of_its_masters_is_away() {
    let masters = masters::<3>();
    masters[2].cut_off();
    let ticket = detached(&masters).await;
    masters[2].resume();
    masters[1].cut_off();
    let error = redlock(&masters).resume(&ticket).await.unwrap_err();
    assert_matches!(error.cause(), LockError::NoQuorum { .. });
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
    restart(&masters[0]);
    let worker = redlock(&masters);
    let error = worker.resume(&ticket).try_once().await.unwrap_err();
    assert_matches!(error, LockError::NoQuorum { .. });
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
        restart_all(masters);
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
    let worker = redlock(&masters);
    let (resumed, ()) = tokio::join!(worker.resume(&ticket).try_once(), async {
        sleep(ms(35)).await;
        restart(&masters[0]);
    });
    assert_matches!(resumed, Err(LockError::NoQuorum { .. }));
    assert_backed(&worker.resume(&ticket).await.unwrap(), &masters);
}

fn restart_cleanly(master: &MemoryMaster) {
    master.save();
    restart(master);
}

/// Master 1 stalls for 1.2 s at some point of the detach. Master 2 gets all commands late, the
/// acquisition too.
#[tokio::test(start_paused = true)]
async fn s16_late_commands_do_not_revive_a_ticket_after_the_lock_was_free() {
    let mut were_free = 0;
    // The swaps begin when master 2 has had its second to answer.
    for stalls_at in (0..8).chain(1_000..1_060) {
        let masters = masters::<3>();
        masters[2].stall();
        let guard = redlock(&masters).lock(KEY).fenced().await.unwrap();
        delay(&masters, &[1, 1]);
        let (ticket, ()) = tokio::join!(guard.detach(ms(2000)), async {
            sleep(ms(stalls_at)).await;
            masters[1].stall();
            sleep(ms(1200)).await;
            masters[1].resume();
            sleep(ms(1300)).await;
        });
        // Another client can acquire the lock on masters 0 and 2, with a higher fencing token.
        let was_free = masters[0].get(KEY).is_none();
        were_free += usize::from(was_free);
        heal(&masters).await;
        let resumed = redlock(&masters).resume(&ticket.unwrap()).await;
        match resumed {
            Err(LockError::TicketGone { .. }) => assert!(was_free, "{stalls_at} ms"),
            resumed => assert!(resumed.is_ok() && !was_free, "{stalls_at} ms: {resumed:?}"),
        }
    }
    assert!(were_free > 0);
}

#[tokio::test(start_paused = true)]
async fn a_long_ticket_survives_clean_restarts_without_a_long_quarantine() {
    for (count, restarts) in [(1, 1), (2, 1), (2, 2), (5, 2), (5, 3), (5, 5), (64, 64)] {
        let masters = &masters::<64>()[..count];
        let client = || builder(masters).max_ttl(ms(10_000)).build().unwrap();
        let guard = client().lock(KEY).await.unwrap();
        let ticket = guard.detach(HOUR).await.unwrap();
        sleep(HOUR / 2).await;
        masters[..restarts].iter().for_each(restart_cleanly);
        drop(client().lock("other").await.unwrap());
        assert_backed(&client().resume(&ticket).await.unwrap(), masters);
        assert_gone(masters, &ticket).await;
    }
}

/// All but one of the masters that executed the resume crash, and the others have missed it.
#[tokio::test(start_paused = true)]
async fn s26_a_used_ticket_stays_gone_while_one_master_remembers() {
    for count in [3, 4, 5, 64] {
        let masters = &masters::<64>()[..count];
        let ticket = detached(masters).await;
        let quorum = count / 2 + 1;
        let value = masters[0].get(KEY).unwrap();
        masters.iter().for_each(MemoryMaster::save);
        drop(redlock(masters).resume(&ticket).await.unwrap());
        sleep(ms(100)).await;
        for master in &masters[quorum..] {
            master.set(KEY, &value, Some(TTL - ms(100)));
        }
        masters[1..quorum].iter().for_each(restart);
        sleep(ms(11_000)).await;
        masters[0].cut_off();
        let error = redlock(masters).resume(&ticket).await.unwrap_err();
        assert_matches!(error.cause(), LockError::NoQuorum { .. });
        masters[0].resume();
        assert_gone(masters, &ticket).await;
        heal(masters).await;
        assert_no_keys(masters);
    }
}

#[tokio::test(start_paused = true)]
async fn restarts_before_the_detach_do_not_make_a_long_ticket_need_all_masters() {
    let masters = masters::<3>();
    masters.iter().for_each(restart);
    let guard = redlock(&masters).lock(KEY).await.unwrap();
    let ticket = guard.detach(HOUR).await.unwrap();
    sleep(HOUR / 2).await;
    masters[2].kill();
    let worker = redlock(&masters);
    assert_backed(&worker.resume(&ticket).try_once().await.unwrap(), &masters);
}

#[tokio::test(start_paused = true)]
async fn an_outage_during_a_resume_spends_the_ticket_only_with_ticket_gone() {
    let mut outcomes = std::collections::BTreeSet::new();
    for cut_at in 0..16 {
        let masters = masters::<3>();
        let ticket = detached(&masters).await;
        let worker = redlock(&masters);
        delay(&masters, &[2, 2, 2]);
        let request = worker.resume(&ticket).min_hold(HOUR);
        let (resumed, ()) = tokio::join!(request.retry(Retry::default().attempts(1)), async {
            sleep(ms(cut_at)).await;
            masters.iter().for_each(MemoryMaster::cut_off);
            sleep(ms(50)).await;
            heal(&masters).await;
        });
        outcomes.insert(match resumed {
            Ok(guard) => {
                assert!(guard.remaining() < ms(10_000));
                guard.release().await.unwrap();
                assert!(masters[0].expires_in(KEY) > Some(HOUR - TTL));
                "resumed"
            }
            Err(LockError::TicketGone { .. }) => {
                assert_no_keys(&masters);
                "gone"
            }
            Err(error) => {
                let again = worker.resume(&ticket).await;
                assert!(again.is_ok(), "{cut_at} ms: {error}, then {again:?}");
                "usable"
            }
        });
    }
    assert_eq!(outcomes.len(), 3, "{outcomes:?}");
}

#[tokio::test(start_paused = true)]
async fn s17_a_dropped_resume_leaves_the_whole_ticket_or_no_key() {
    let mut released = 0;
    for dropped_at in 0..6 {
        let masters = masters::<3>();
        let ticket = detached(&masters).await;
        let worker = redlock(&masters);
        let value = masters[0].get(KEY).unwrap();
        delay(&masters, &[1, 1]);
        masters[2].cut_off();
        let request = worker.resume(&ticket).min_hold(HOUR);
        timeout(ms(dropped_at), request).await.unwrap_err();
        heal(&masters).await;
        if having(&masters, &value) < 3 {
            assert_no_keys(&masters);
            released += 1;
        }
    }
    assert!(released > 0);
}

/// Each round trip takes 20 ms, so the drain begins at every step.
#[tokio::test(start_paused = true)]
async fn a_drain_runs_the_job_of_a_ticket_or_leaves_the_ticket_usable() {
    let mut results = Vec::new();
    for after in (0..90).step_by(5) {
        let masters = masters::<3>();
        let ticket = detached(&masters).await;
        let worker = redlock(&masters);
        delay(&masters, &[10; 3]);
        let job = worker.resume(&ticket).hold(|_| sleep(ms(500)));
        let (ran, drained) = tokio::join!(job, async {
            sleep(ms(after)).await;
            worker.drain(ms(5_000)).await
        });
        drained.unwrap();
        let again = redlock(&masters).resume(&ticket).await;
        assert_ne!(ran.is_ok(), again.is_ok(), "{after}: {ran:?} {again:?}");
        results.push(ran.is_ok());
    }
    results.dedup();
    assert_eq!(results, [false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_ticket_that_is_gone_leaves_no_copy() {
    let masters = masters::<5>();
    let ticket = detached(&masters).await;
    masters[..3].iter().for_each(MemoryMaster::wipe);
    assert_gone(&masters, &ticket).await;
    heal(&masters).await;
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_dies_before_it_writes_the_ticket_blocks_others_for_one_ttl() {
    let masters = masters::<3>();
    let guard = redlock(&masters).lock(KEY).await.unwrap();
    let token = guard.token().to_owned();
    delay(&masters, &[10; 3]);
    let mut detaching = std::pin::pin!(guard.detach(60 * TTL));
    while having(&masters, &token) > 0 {
        timeout(ms(1), &mut detaching).await.unwrap_err();
    }
    // It is never polled again.
    assert!(redlock(&masters).lock(KEY).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_resumer_that_has_to_wait_is_told_the_name_of_the_resource() {
    let masters = masters::<3>();
    let ticket = detached(&masters).await;
    delay(&masters, &[10; 3]);
    let [first, second] = [(); 2].map(|()| redlock(&masters).resume(&ticket).try_once());
    let (first, second) = tokio::join!(first, second);
    let error = first.and(second).unwrap_err();
    assert!(
        error.is_busy() && error.to_string().contains(KEY),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn s26_a_ticket_waits_for_the_full_quarantine() {
    let masters = masters::<3>();
    let redlock = limited(&masters);
    let guard = redlock.lock(KEY).await.unwrap();
    let ticket = guard.detach(ms(60_000)).await.unwrap();
    masters.iter().for_each(MemoryMaster::save);
    restart_all(&masters);
    let began = Instant::now();
    sleep(PAUSE).await;
    let error = redlock.resume(&ticket).try_once().await.unwrap_err();
    let LockError::NoQuorum { report, .. } = &error else {
        panic!("{error}");
    };
    let remaining = QUARANTINE - PAUSE;
    assert_eq!(
        report.first_fault(),
        Some(&Fault::Quarantined { remaining })
    );
    let _resumed = redlock.resume(&ticket).await.unwrap();
    assert_eq!(began.elapsed(), QUARANTINE);
}

/// A master that hangs is still sent the ticket, since nobody repeats that command later.
#[tokio::test(start_paused = true)]
async fn a_ticket_reaches_it() {
    let (masters, redlock) = masters_and_client::<3>();
    let held = redlock.lock(KEY).await.unwrap();
    let _ticket = while_silent(&redlock, &masters[2], held.detach(ms(5_000)))
        .await
        .unwrap();
    assert_eq!(having(&masters, &masters[0].get(KEY).unwrap()), 3);
}
