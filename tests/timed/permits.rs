//! Permits that the tasks of several processes want.

use crate::support;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use redquorum::Redlock;
use support::crowd::connected;
use support::fleet::Fleet;
use tokio::time::sleep;

const PERMITS: usize = 10;
/// So long that a slow machine can keep up: what is measured is whether free permits wait for somebody to be woken.
const SECTION: Duration = Duration::from_millis(100);
const SECOND: Duration = Duration::from_secs(1);

/// Which permits are in use, and for how long all of them together were.
#[derive(Default)]
struct Uses {
    by_number: [AtomicUsize; PERMITS],
    micros: AtomicUsize,
}

async fn uses(redlock: Redlock, uses: Arc<Uses>, until: Instant) -> usize {
    let mut turns = 0;
    while Instant::now() < until {
        let permit = redlock.lock("gpu").one_of(PERMITS).await.unwrap();
        let held = Instant::now();
        let number = &uses.by_number[permit.number()];
        assert_eq!(number.fetch_add(1, Ordering::SeqCst), 0, "a number twice");
        sleep(SECTION).await;
        number.fetch_sub(1, Ordering::SeqCst);
        let micros = held.elapsed().as_micros() as usize;
        uses.micros.fetch_add(micros, Ordering::SeqCst);
        permit.release().await.unwrap();
        turns += 1;
    }
    turns
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_permits_are_in_use_though_masters_are_killed() {
    are_in_use(9 * SECOND).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes half a minute"]
async fn ten_permits_are_in_use_for_half_a_minute() {
    are_in_use(30 * SECOND).await;
}

/// Forty tasks of four processes want ten permits for so long.
async fn are_in_use(duration: Duration) {
    let _peace = support::machine::alone().await;
    let mut fleet = Fleet::start(5).await;
    let counted = Arc::<Uses>::default();
    let mut processes = Vec::new();
    for _ in 0..4 {
        processes.push(connected(&fleet).await);
    }
    let began = Instant::now();
    let until = began + duration;
    let mut tasks = Vec::new();
    for redlock in processes {
        for _ in 0..10 {
            tasks.push(tokio::spawn(uses(redlock.clone(), counted.clone(), until)));
        }
    }
    for killed in (0..5).cycle() {
        if Instant::now() + 2 * SECOND > until {
            break;
        }
        // Until the next one is killed, all permits that this one has forgotten are released.
        sleep(SECOND).await;
        fleet[killed].kill();
        sleep(SECOND).await;
        fleet[killed].restart().await;
    }
    let mut turns = Vec::new();
    for task in tasks {
        turns.push(task.await.unwrap());
    }
    let in_use = counted.micros.load(Ordering::SeqCst) as f64 / began.elapsed().as_micros() as f64;
    println!("{in_use:.1} of {PERMITS} in use; turns of the tasks: {turns:?}");
    assert!(in_use >= 8.0, "{in_use:.1} in use");
    assert!(turns.iter().all(|turns| *turns > 0), "{turns:?}");
}
