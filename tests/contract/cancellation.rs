//! A request that is dropped before its section starts leaves nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use redquorum::core::is_helper_key;
use redquorum::{MemoryMaster, Wait};
use tokio::time::{sleep, timeout};

use crate::harness::on_virtual_time;
use crate::support::kind::Kind;
use crate::{assert_none, client, memory_masters, ms, occupy, prepare};

/// Fencing counters stay on purpose.
fn locks(master: &MemoryMaster) -> Vec<String> {
    let keys = master.keys().into_iter().filter(|key| !is_helper_key(key));
    keys.map(|key| key.escape_ascii().to_string()).collect()
}

#[test]
fn nothing_is_left_whenever_a_request_is_dropped() {
    on_virtual_time(async {
        let mut failures = Vec::new();
        for kind in Kind::all_but(&[Kind::Blocking]) {
            let mut dropped = 0;
            for (is_held, has_stalled_master) in [(false, false), (false, true), (true, false)] {
                for after in (2..200).step_by(5).chain((980..1_100).step_by(5)) {
                    let masters = memory_masters();
                    let call = prepare(kind, &client(&masters), "a").await;
                    let mut holder = None;
                    if is_held && kind != Kind::Resume {
                        holder = Some(occupy(kind, &client(&masters), "a").await);
                    }
                    if has_stalled_master {
                        masters[2].stall();
                    }
                    let has_started = Arc::new(AtomicBool::new(false));
                    let starts = has_started.clone();
                    let start = move || starts.store(true, Ordering::Relaxed);
                    let _ = timeout(ms(after), call.clone().hold(Wait::Forever, start)).await;
                    drop(holder);
                    sleep(ms(100)).await;
                    masters[2].resume();
                    sleep(ms(1_000)).await;
                    if has_started.load(Ordering::Relaxed) {
                        break;
                    }
                    dropped += 1;
                    let left = masters.each_ref().map(locks);
                    // A ticket that was not spent stays, and must still work.
                    let is_ticket = kind == Kind::Resume && left.iter().all(|keys| *keys == ["a"]);
                    let is_clean = if is_ticket {
                        call.hold(Wait::No, || ()).await.is_ok()
                    } else {
                        left.iter().all(Vec::is_empty)
                    };
                    if !is_clean {
                        let case = format!("held: {is_held}, stalled: {has_stalled_master}");
                        failures.push((kind, format!("{case}, after {after} ms: {left:?}")));
                    }
                }
            }
            assert!(dropped > 0, "{kind:?}");
        }
        assert_none(failures);
    });
}
