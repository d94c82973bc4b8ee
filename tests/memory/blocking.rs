//! The blocking API, for programs that are not async.

use redquorum::blocking::{self, block_on};
use tokio::time::sleep;

use crate::helpers::{Error, KEY, masters, ms, redlock};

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

#[test]
fn it_works_in_a_section_that_is_not_async() {
    let masters = masters::<3>();
    let held = blocking::hold(redlock(&masters).lock(KEY), |lease| {
        block_on(lease.expiring(ms(8_000)));
        block_on(lease.reserve(ms(8_000)))
    });
    assert_eq!(held.unwrap(), Ok(()));
}
