//! `run_spawned`: sections that have their own task and outlive their caller.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;

use redquorum::{LeaseHandle, Outcome};
use tokio::time::{sleep, timeout};

use crate::helpers::{Error, KEY, assert_no_keys, masters, ms, redlock};
use crate::support::time::MINUTE;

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
