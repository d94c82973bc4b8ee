//! In-memory masters that evict keys, or are flushed. On real ones: `redis/eviction`.

use redquorum::{HoldError, MemoryMaster, Outcome, Redlock, Wait};
use tokio::time::sleep;

use crate::support::kind::{DAY, Kind};
use crate::support::time::SECOND;

fn client(master: &MemoryMaster) -> Redlock {
    let builder = Redlock::builder().memory_masters([master]);
    builder.build().unwrap()
}

#[tokio::test(start_paused = true)]
async fn s29_every_kind_keeps_its_one_holder_through_an_eviction_or_a_flush() {
    for lose in [MemoryMaster::evict, MemoryMaster::flush] {
        for kind in Kind::all_but(&[Kind::Blocking]) {
            let master = MemoryMaster::new("m");
            let held = kind
                .call(&client(&master), "a")
                .acquire(SECOND)
                .await
                .unwrap();
            lose(&master);
            assert_eq!(master.keys(), [b""; 0]);
            for _ in 0..15 {
                let rival = kind.rival().call(&client(&master), "a");
                assert!(rival.acquire(Wait::No).await.is_err(), "{kind:?}");
                sleep(SECOND).await;
            }
            assert_eq!(held.lease().loss(), None, "{kind:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s25_a_marker_outlives_an_eviction_but_not_a_flush() {
    let master = MemoryMaster::new("m");
    let redlock = client(&master);
    let run = async || {
        let job = redlock.lock("job").once("x", DAY);
        job.run(async |_| Ok::<_, HoldError>(())).await.unwrap()
    };
    assert_eq!(run().await, Outcome::Ran(()));
    master.evict();
    assert_eq!(redlock.markers("job").await.unwrap().len(), 1);
    master.evict();
    assert_eq!(run().await, Outcome::AlreadyRan);
    master.flush();
    assert_eq!(run().await, Outcome::Ran(()));
}
