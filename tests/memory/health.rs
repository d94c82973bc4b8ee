//! Health reports: which masters vote, and that what `status` says of restarts is what happens.

use std::time::Duration;

use redquorum::{Fault, Incident, MemoryMaster};
use tokio::time::sleep;

use crate::helpers::*;
use crate::support::time::SECOND;

#[tokio::test(start_paused = true)]
async fn what_max_pause_gives_up_is_stated() {
    let masters = masters::<1>();
    let states = async |pause| {
        let redlock = builder(&masters).max_pause(pause).build().unwrap();
        redlock.masters().await
    };
    let limited = states(ms(3_000)).await;
    let detail = limited.forecast(Incident::Restart).detail;
    let risk = "pause for up to 3s; a holder that needs over 3s may not be the only one";
    assert_contains!(detail, risk);
    let warning = &limited.warnings()[0];
    assert!(warning.contains("second holder") && warning.contains("fenced"));
    assert!(
        !states(Duration::MAX)
            .await
            .to_string()
            .contains("max_pause")
    );
}

#[tokio::test(start_paused = true)]
async fn a_master_that_grants_no_lock_has_no_vote() {
    let faults: [fn(&MemoryMaster); 3] = [
        |master| master.reject(true),
        MemoryMaster::stall,
        MemoryMaster::cut_off,
    ];
    for fail in faults {
        let (masters, redlock) = masters_and_client::<1>();
        fail(&masters[0]);
        let states = redlock.masters().await;
        assert!(!states.has_quorum(), "{states}");
        redlock.lock(KEY).try_once().await.unwrap_err();
        heal(&masters).await;
        assert!(redlock.masters().await.has_quorum());
    }
}

#[tokio::test(start_paused = true)]
async fn the_state_of_the_masters_says_who_votes() {
    let masters = masters::<3>();
    let redlock = builder(&masters).ttl(2 * SECOND).build().unwrap();
    restart(&masters[1]);
    masters[2].kill();
    masters[0].delay(ms(3));
    sleep(ms(500)).await;
    let states = redlock.masters().await;
    let [healthy, young, down] = states.masters() else {
        panic!("{states}");
    };
    assert!(healthy.votes() && healthy.connected);
    assert_eq!(healthy.latency, Some(ms(6)));
    let remaining = ms(1500);
    assert_eq!(young.fault, Some(Fault::Quarantined { remaining }));
    assert_eq!(young.age, Some(ms(500)));
    assert!(young.connected && !young.votes());
    assert!(!down.connected && !down.votes());
    assert_eq!((states.voting(), states.needed()), (1, 2));
    assert!(!states.has_quorum());
    let shown = states.to_string();
    let advice = "on all masters, run `CONFIG SET appendonly yes`, wait until INFO shows no rewrite, and only then edit \
        the config file, because a restart with only that edit would erase the server's data";
    assert_eq!(
        Vec::from_iter(shown.replace(advice, "<advice>").lines()),
        [
            "master  connected  vote                                 up for  latency  last error",
            "m1      yes        yes                                  -       6.0 ms   -",
            "m2      yes        no: in quarantine for another 1.5 s  0 s     0.0 ms   -",
            "m3      no         no: cut off                          -       -        -",
            "held locks survive:",
            "  restart           no       keys expire too soon: raise `ttl`, and set `max_ttl` to it in all clients",
            "  planned failover  yes      no master shows replicas, so none fails over",
            "  crash             no       not until more masters vote",
            "  memory pressure   unknown  m3 does not work, so its `maxmemory-policy` is unknown",
            "markers of runs survive:",
            "  restart           no       m1 saves nothing at a shutdown: <advice>",
            "  crash             no       m1 has no append-only file: <advice>",
            "  memory pressure   yes      a full server evicts nothing; only 2 of 3 masters are known to keep them, so those must answer",
            "runbook: for maintenance, follow \"Independent masters\"",
            "1 of 3 masters vote, 2 needed",
        ],
        "{shown}"
    );

    masters[2].restart();
    sleep(2 * SECOND).await;
    assert_eq!(redlock.masters().await.voting(), 3);
}
