//! In-process masters, their clients, and assertions on their keys.

#![allow(dead_code)] // Each test file uses some of it.

use std::time::Duration;

use redquorum::{Builder, Guard, HoldError, MemoryMaster, Redlock};
use tokio::time::sleep;

pub(crate) use crate::support::time::ms;

pub(crate) const KEY: &str = "orders:42";

/// An application's error, as a section returns it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Lock(#[from] HoldError),
    #[error("declined")]
    Declined,
}

pub(crate) fn masters<const N: usize>() -> [MemoryMaster; N] {
    std::array::from_fn(|index| MemoryMaster::new(format!("m{}", index + 1)))
}

pub(crate) fn builder(masters: &[MemoryMaster]) -> Builder {
    Redlock::builder().memory_masters(masters)
}

pub(crate) fn redlock(masters: &[MemoryMaster]) -> Redlock {
    builder(masters).build().unwrap()
}

pub(crate) fn masters_and_client<const N: usize>() -> ([MemoryMaster; N], Redlock) {
    let masters = masters();
    let client = redlock(&masters);
    (masters, client)
}

/// A new client takes the lock.
pub(crate) async fn hold(masters: &[MemoryMaster], ttl: Duration) -> Guard {
    redlock(masters).lock(KEY).ttl(ttl).await.unwrap()
}

/// Kills the master, and starts it again with its last snapshot, if it has one.
pub(crate) fn restart(master: &MemoryMaster) {
    master.kill();
    master.restart();
}

/// The same for several masters, which are all down at one moment.
pub(crate) fn restart_all(masters: &[MemoryMaster]) {
    masters.iter().for_each(MemoryMaster::kill);
    masters.iter().for_each(MemoryMaster::restart);
}

/// Delays each of the masters by its own time each way.
pub(crate) fn delay(masters: &[MemoryMaster], each_way: &[u64]) {
    for (master, millis) in masters.iter().zip(each_way) {
        master.delay(ms(*millis));
    }
}

/// Gives the key to somebody else, on these masters.
pub(crate) fn take_elsewhere(masters: &[MemoryMaster], ttl: Option<Duration>) {
    // A key without an expiry would be no lock.
    let ttl = ttl.or(Some(Duration::from_secs(86_400)));
    for master in masters {
        master.set(KEY, "other", ttl);
    }
}

/// On how many masters the key has this value.
pub(crate) fn having(masters: &[MemoryMaster], value: &str) -> usize {
    let has = |master: &&MemoryMaster| master.get(KEY).as_deref() == Some(value);
    masters.iter().filter(has).count()
}

pub(crate) fn executed(masters: &[MemoryMaster]) -> Vec<usize> {
    masters.iter().map(MemoryMaster::executed).collect()
}

/// Lets everything go on, and gives the background the time to end.
pub(crate) async fn heal(masters: &[MemoryMaster]) {
    for master in masters {
        master.lose_replies(0);
        master.lose_requests(0);
        master.delay(Duration::ZERO);
        master.reject(false);
        master.resume();
    }
    sleep(ms(200)).await;
}

#[track_caller]
pub(crate) fn assert_no_keys(masters: &[MemoryMaster]) {
    for master in masters {
        assert_eq!(master.keys(), Vec::<Vec<u8>>::new(), "left on {master:?}");
    }
}

/// The lease is not longer than the life of the keys on a quorum of masters.
#[track_caller]
pub(crate) fn assert_backed(lock: &Guard, masters: &[MemoryMaster]) {
    let remaining = lock.remaining();
    let backs = |master: &&MemoryMaster| {
        master.get(KEY).as_deref() == Some(lock.token())
            && master.expires_in(KEY) >= Some(remaining)
    };
    let backing = masters.iter().filter(backs).count();
    assert!(
        remaining.is_zero() || backing > masters.len() / 2,
        "{remaining:?} on {backing} masters"
    );
}

pub(crate) fn owned_by(masters: &[MemoryMaster], owner: &str) -> Redlock {
    builder(masters).owner(owner).build().unwrap()
}

/// All ways to choose among the masters.
pub(crate) fn choices(masters: &[MemoryMaster]) -> impl Iterator<Item = Vec<&MemoryMaster>> {
    (0..1_u32 << masters.len()).map(move |mask| {
        let chosen = |index: &usize| mask & (1 << index) != 0;
        let indices = (0..masters.len()).filter(chosen);
        indices.map(|index| &masters[index]).collect()
    })
}

/// A way to lose the next message of a master: its command, or its answer.
pub(crate) type Lose = fn(&MemoryMaster, usize);

pub(crate) const LOSSES: [Lose; 2] = [MemoryMaster::lose_requests, MemoryMaster::lose_replies];

/// The label of a client that has set none.
pub(crate) fn program() -> String {
    let path = std::env::current_exe().unwrap();
    path.file_name().unwrap().to_str().unwrap().to_owned()
}
