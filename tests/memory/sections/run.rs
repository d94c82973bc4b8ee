//! Sections that return a `Result`, that outlive their caller, or that are not async.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use redquorum::blocking::{self, block_on};
use redquorum::{HoldError, LeaseHandle, MemoryMaster, Outcome, Retry, Wait};
use tokio::time::{sleep, timeout};

use crate::helpers::{Error, KEY, assert_no_keys, masters, ms, redlock};
use crate::support::time::MINUTE;

#[tokio::test(start_paused = true)]
async fn one_question_mark_is_enough_whatever_the_value() -> anyhow::Result<()> {
    let redlock = redlock(&masters::<1>());
    let text = String::from("borrowed");
    let borrowed = redlock.lock(KEY).run(async |_| anyhow::Ok(&text)).await?;
    let local = redlock
        .lock(KEY)
        .shared()
        .run(async |_| Ok::<_, Error>(Rc::new(7)))
        .await?;
    assert_eq!((borrowed.as_str(), *local), ("borrowed", 7));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_loss_is_an_error_unless_the_section_has_its_own() {
    for fails in [false, true] {
        let masters = masters::<3>();
        let request = redlock(&masters).lock(KEY).finish_on_loss();
        let result = request.run(async |lease| {
            masters.iter().for_each(MemoryMaster::wipe);
            lease.lost().await;
            if fails { Err(Error::Declined) } else { Ok(7) }
        });
        match result.await {
            Err(Error::Declined) => assert!(fails),
            Err(Error::Lock(HoldError::Lost { value, .. })) => assert!(!fails && value.is_some()),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn busy_differs_from_broken_however_a_request_waits() {
    for is_broken in [false, true] {
        let masters = masters::<3>();
        let _holder = redlock(&masters).lock(KEY).auto_extend().await.unwrap();
        masters
            .iter()
            .filter(|_| is_broken)
            .for_each(MemoryMaster::kill);
        let request = redlock(&masters).lock(KEY);
        for request in [
            request.clone(),
            request.clone().wait(Wait::No),
            request.clone().wait(Duration::ZERO),
            request.clone().wait(ms(1)),
            request.retry(Retry::default().attempts(2)),
        ] {
            assert_eq!(request.clone().await.unwrap_err().is_busy(), !is_broken);
            assert_eq!(
                request.hold(async |_| ()).await.unwrap_err().is_busy(),
                !is_broken
            );
        }
    }
}

async fn two_writes(lease: &LeaseHandle, writes: &AtomicU32) -> Result<(), Error> {
    writes.fetch_add(1, SeqCst);
    sleep(MINUTE).await;
    writes.fetch_add(lease.is_valid().into(), SeqCst);
    Ok(())
}

/// Each round trip takes 20 ms, so the caller is dropped at every step.
#[tokio::test(start_paused = true)]
async fn a_spawned_section_runs_wholly_under_its_lock_or_not_at_all() {
    for is_once in [false, true] {
        let mut totals = Vec::new();
        for patience in (5..130).step_by(10) {
            let masters = masters::<3>();
            masters.iter().for_each(|master| master.delay(ms(10)));
            let redlock = redlock(&masters);
            let writes = Arc::new(AtomicU32::new(0));
            let request = redlock.lock(KEY).fenced();
            let counted = writes.clone();
            let caller = async {
                if is_once {
                    let once = request.once("a", 10 * MINUTE).until_success();
                    let run = once.run_spawned(async move |run| two_writes(&run, &counted).await);
                    run.await
                        .map(|outcome| assert_eq!(outcome, Outcome::Ran(())))
                } else {
                    request
                        .run_spawned(async move |lease| two_writes(&lease, &counted).await)
                        .await
                }
            };
            timeout(ms(patience), caller).await.unwrap_err();
            redlock.drain(2 * MINUTE).await.unwrap();
            let writes = writes.load(SeqCst);
            let markers = redlock.markers(KEY).await.unwrap();
            assert_eq!(markers.len(), usize::from(is_once && writes > 0));
            assert_eq!(masters[0].get(KEY), None);
            totals.push(writes);
        }
        // A fenced lock takes one or two rounds, so the order varies.
        totals.sort_unstable();
        totals.dedup();
        assert_eq!(totals, [0, 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_panic_of_a_spawned_section_reaches_its_caller_and_frees_the_lock() {
    let masters = masters::<1>();
    let section = async |_| -> Result<(), Error> { panic!("in the section") };
    let caller = tokio::spawn(redlock(&masters).lock(KEY).run_spawned(section));
    let panic = caller.await.unwrap_err().into_panic();
    assert_eq!(panic.downcast_ref(), Some(&"in the section"));
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn a_fencing_token_of_several_locks_is_asked_for_by_resource() {
    let redlock = redlock(&masters::<1>());
    // Counters start at the clock, so that of x will be far ahead.
    drop(redlock.lock("y").fenced().await.unwrap());
    sleep(MINUTE).await;
    let both = redlock.lock_all(["x", "y"]).fenced();
    let section = async |lease: LeaseHandle| {
        let own = lease.each().map(|each| each.fencing_token());
        let named = ["x", "y", "z"].map(|name| lease.fencing_token_of(name));
        assert_eq!(Vec::from_iter(own.chain([None])), named);
        assert!(named[0].is_some() && named[0] != named[1]);
        Ok::<_, Error>((lease.fencing_token(), named[0]))
    };
    assert_eq!(both.clone().run(section).await.unwrap().0, None);
    let (unnamed, first) = both.hold(section).await.unwrap().unwrap();
    assert_eq!(unnamed, first);
}

#[test]
fn a_blocking_section_can_wait_for_other_locks() {
    let masters = masters::<3>();
    masters[0].delay(ms(1));
    let redlock = redlock(&masters);
    let nested = blocking::run(redlock.lock("outer"), |outer| {
        // More operations than tokio's budget for one poll.
        for _ in 0..200 {
            block_on(block_on(redlock.lock("inner")).unwrap().release()).unwrap();
        }
        block_on(sleep(ms(1)));
        blocking::hold(redlock.lock("inner"), |inner| {
            outer.is_valid() && inner.is_valid()
        })
        .map_err(anyhow::Error::from)
    });
    assert!(nested.unwrap());
    let refused = blocking::run(redlock.lock("outer"), |_| Err::<(), _>(Error::Declined));
    assert_matches!(refused, Err(Error::Declined));
}

#[test]
fn a_blocking_section_can_use_what_blocks_on_tokio() {
    let own = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
    let sent = blocking::hold(redlock(&masters::<1>()).lock(KEY), |_| {
        sender.blocking_send(own.block_on(async { 7 }))
    });
    sent.unwrap().unwrap();
    assert_eq!(receiver.try_recv(), Ok(7));
}

#[test]
fn a_task_of_a_blocking_program_does_not_run_on_the_thread_that_extends_locks() {
    let thread = async |_| Ok::<_, Error>(std::thread::current().name().map(str::to_owned));
    let name = block_on(redlock(&masters::<1>()).lock(KEY).run_spawned(thread));
    assert_eq!(name.unwrap().unwrap(), "redquorum-guest");
}
