//! Three voter slots in a cluster.

use futures::future::join_all;
use redquorum::Incident;
use tokio::time::sleep;

use crate::SECOND;
use crate::support::shards::{DEFAULTS, Shards};
use crate::support::wait::eventually;
use crate::target::Target;
use crate::trial::Trial;

/// The old primaries can't resync, so no client can prove that nothing was lost, and the locks have
/// to outlast the overlap.
async fn fail_over(shards: &Shards, seconds_apart: u32) {
    let mut replicas = Vec::new();
    for primary in &shards.nodes[..3] {
        replicas.push(shards.replica_of(primary).await);
    }
    for replica in replicas {
        replica.run("ACL SETUSER default -psync -sync").await;
        replica.run("CLUSTER FAILOVER").await;
        sleep(seconds_apart * SECOND).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s22_default_locks_survive_a_failover_of_all_shards() {
    let shards = Shards::start_with(3, 1, DEFAULTS).await;
    Trial::on(&Target::cluster(shards.urls()))
        .run(Incident::PlannedFailover, fail_over(&shards, 5))
        .await
        .assert_unnoticed();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s22_default_locks_survive_a_failover_of_all_shards_beside_the_last_release() {
    join_all([1, 5].map(async |seconds_apart| {
        let shards = Shards::start_with(3, 1, DEFAULTS).await;
        Trial::on(&Target::cluster(shards.urls()))
            .beside_release()
            .run(Incident::PlannedFailover, fail_over(&shards, seconds_apart))
            .await
            .assert_unnoticed();
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s22_default_locks_survive_a_rebalance_that_moves_all_voter_slots() {
    let shards = Shards::start_with(5, 0, DEFAULTS).await;
    let mut weights = "--cluster-weight".to_owned();
    for node in shards.nodes.iter().step_by(2) {
        node.run("CONFIG SET cluster-allow-replica-migration no")
            .await;
        weights += &format!(" {}=0", node.ask::<String>("CLUSTER MYID").await);
    }
    Trial::on(&Target::cluster(shards.urls()))
        .beside_release()
        .run(Incident::PlannedFailover, shards.rebalance(&weights))
        .await
        .assert_unnoticed();
}

/// Each primary then has a second replication id, as a promoted replica has.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s22_locks_survive_a_restart_of_all_primaries_from_their_snapshots() {
    join_all(["", "ttl = '30s'"].map(async |lines| {
        let mut shards = Shards::start_with(3, 1, DEFAULTS).await;
        let target = Target::cluster(shards.urls()).with(lines);
        let restarts = shards.nodes[..3].iter_mut().map(async |primary| {
            primary.run("SAVE").await;
            primary.restart().await;
        });
        let restart = async { drop(join_all(restarts).await) };
        Trial::on(&target)
            .run(Incident::Restart, restart)
            .await
            .assert_kept();
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_locks_survive_the_crash_of_a_shard_unless_it_stops_the_cluster() {
    let trial = async |replicas, full_coverage| {
        let settings = [
            DEFAULTS,
            &["--cluster-require-full-coverage", full_coverage],
        ]
        .concat();
        let mut shards = Shards::start_with(3, replicas, &settings).await;
        let target = Target::cluster(shards.urls());
        if replicas > 0 {
            // A cluster lists a replica only after it has received something.
            eventually("the replicas are listed", async || {
                sleep(SECOND).await;
                target.status().await["tolerance"] == 1
            })
            .await;
        }
        let crash = async {
            shards.nodes[0].kill();
            eventually("the others know", async || {
                let nodes: String = shards.nodes[1].ask("CLUSTER NODES").await;
                nodes.contains("master,fail ")
            })
            .await;
        };
        let trial = match replicas {
            0 => Trial::on(&target).ends_degraded(),
            _ => Trial::on(&target),
        };
        trial.run(Incident::Crash, crash).await
    };
    let (replicated, partial, stopped) =
        tokio::join!(trial(1, "yes"), trial(0, "no"), trial(0, "yes"));
    replicated.assert_unnoticed();
    partial.assert_unnoticed();
    stopped.assert_lost("cluster-require-full-coverage no");
}
