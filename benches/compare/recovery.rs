//! Rows on what is left after a cancellation, and on how soon a subject recovers from a restart.

use std::future::pending;
use std::time::{Duration, Instant};

use futures::FutureExt;
use redquorum::Wait;
use redquorum_benches::Counts::Less;
use redquorum_benches::support::fleet::Fleet;
use redquorum_benches::support::masters::unique;
use redquorum_benches::{Figure, Masters, Options, Reading, TTL, take_turns};
use tokio::time::{sleep, timeout};

use crate::clients::{ALL, USUAL};

const REQUESTS: usize = 100;

/// Drops requests after their first poll, and others while they hold the lock. Counts the locks
/// that have a key a second later.
pub async fn cancelled(options: &Options) -> Vec<Figure> {
    take_turns(&ALL[1..], &options.with_turns(1), async |subject| {
        let fleet = Fleet::start(5).await;
        let client = subject
            .connect(&fleet.urls(), Masters::Healthy, USUAL)
            .await;
        let mut readings = Vec::new();
        for (when, is_held) in [("acquiring", false), ("holding", true)] {
            let names: Vec<String> = (0..REQUESTS).map(|_| unique(when)).collect();
            for name in &names {
                let (began, has_begun) = tokio::sync::oneshot::channel();
                let mut request = Box::pin(client.hold(name, TTL, async {
                    began.send(()).expect("the receiver outlives the request");
                    pending().await
                }));
                assert!((&mut request).now_or_never().is_none());
                tokio::select! {
                    ended = &mut request, if is_held => panic!("{subject}: {ended:?}"),
                    _ = has_begun, if is_held => {}
                    else => sleep(Duration::from_millis(1)).await,
                }
            }
            sleep(Duration::from_secs(1)).await;
            let mut keys = Vec::new();
            for master in fleet.iter() {
                keys.extend(master.keys().await);
            }
            let has_key = |name: &&String| keys.iter().any(|key| key.ends_with(name.as_bytes()));
            let left = names.iter().filter(has_key).count();
            let name = format!("dropped while {when}: left");
            readings.push(Reading::new(name, Less("of 100"), Ok(left as f64)));
        }
        readings
    })
    .await
}

/// Restarts all masters, and measures the time until the next lock. The quarantine is off.
pub async fn restarted(options: &Options) -> Vec<Figure> {
    take_turns(&ALL[1..], &options.with_turns(1), async |subject| {
        let mut fleet = Fleet::start(5).await;
        let client = subject
            .connect(&fleet.urls(), Masters::Failing, Wait::No)
            .await;
        for master in fleet.iter_mut() {
            master.kill();
            master.restart().await;
        }
        let began = Instant::now();
        let granted = timeout(TTL, async {
            while client.hold(&unique("next"), TTL, async {}).await.is_err() {
                sleep(Duration::from_millis(10)).await;
            }
            began.elapsed().as_secs_f64() * 1e3
        });
        let time = granted.await.map_err(|_| format!("no lock within {TTL:?}"));
        vec![Reading::new("next lock", Less("ms"), time)]
    })
    .await
}
