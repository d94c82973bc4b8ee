//! Clients that don't poll, so that a lost wake-up is a hang and not a delay.
//!
//! A waiter sleeps for as long as the reply to its join says. A relay replaces the poll interval in
//! that reply by an hour.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use redquorum::Redlock;

use crate::support::fleet::Fleet;
use crate::support::wait::LONG_TTL;
use crate::support::{builder, client, relay, resp};

/// How many replies the relays have changed.
pub static POLLS_REMOVED: AtomicUsize = AtomicUsize::new(0);

pub async fn without_polls(fleet: &Fleet) -> Redlock {
    client::connect(builder().masters(urls(fleet, Duration::ZERO).await)).await
}

/// The order of a queue depends on each client's estimate of the masters' clocks. These clients claim
/// to have arrived minutes apart, which no error in that changes.
pub async fn at_position(fleet: &Fleet, position: usize) -> Redlock {
    let head_start = Duration::from_secs(60 * (10 - position as u64));
    client::connect(builder().masters(urls(fleet, head_start).await)).await
}

/// Starts a relay for each master, which adds `head_start` to the time that a client has waited.
pub async fn urls(fleet: &Fleet, head_start: Duration) -> Vec<String> {
    let edit = move |request: &mut Vec<u8>| {
        if let Some(join) = edit_join(request, head_start) {
            *request = join;
        }
    };
    let mut urls = Vec::new();
    for master in fleet.iter() {
        let address = relay::in_front_of(master.addr(), edit, edit_advice).await;
        urls.push(format!("redis://{address}"));
    }
    urls
}

/// A join ends with the key of the calls, the process, its score, and two more numbers.
fn edit_join(request: &[u8], head_start: Duration) -> Option<Vec<u8>> {
    let words = resp::words(request);
    let [start @ .., score, wanted, patience] = &words[..] else {
        return None;
    };
    let [.., calls, process] = start else {
        return None;
    };
    if !calls.ends_with(b":queue:since") || !process.starts_with(b"redquorum:") {
        return None;
    }
    let score: u64 = String::from_utf8_lossy(score).parse().ok()?;
    let mut join = redis::Cmd::new();
    join.arg(start)
        .arg(score - head_start.as_micros() as u64)
        .arg((wanted, patience));
    Some(join.get_packed_command())
}

/// Lengthens the sleep of a waiter that expects a call.
fn edit_advice(reply: &mut Vec<u8>) {
    for position in [1, 2] {
        let advice = |millis: u128| format!("*2\r\n:{position}\r\n:{millis}\r\n").into_bytes();
        if *reply == advice(1_000) {
            *reply = advice(LONG_TTL.as_millis());
            POLLS_REMOVED.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// The name of the process that has drawn this token.
pub fn process_of(token: &str) -> &str {
    &token.rsplit_once(':').unwrap().1[..12]
}
