//! On masters that can evict keys, only current clients keep the ledger.

use super::*;

async fn start_on_caches(versions: [&str; 2]) -> (Fleet, [Client; 2]) {
    let cache = ["--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"];
    let fleet = Fleet::start_with(3, &cache).await;
    let clients = versions.map(|version| Client::start(version, &fleet));
    (fleet, clients)
}

#[tokio::test]
async fn the_versions_exclude_each_other_and_a_release_by_either_frees_the_lock() {
    let (fleet, mut clients) = start_on_caches([RELEASED, CURRENT]).await;
    for order in ["lock", "lock", "fence", "fence", "lock"] {
        let [holder, other] = &mut clients;
        for order in [order, "extend"] {
            holder.does(order).await.unwrap();
            assert_eq!(other.does("try").await, None, "after {order}");
        }
        holder.does("release").await;
        // A key that came back from the ledger would be seen here, and would refuse the next holder.
        let redlock = current(&fleet).await;
        let inspection = redlock.inspect(RESOURCE).await;
        assert!(!matches!(inspection, redquorum::Inspection::Held(_)));
        clients.reverse();
    }
}

#[tokio::test]
async fn s25_each_version_skips_a_job_that_the_other_has_run() {
    for versions in BOTH_WAYS {
        let (_fleet, [mut first, mut second]) = start_on_caches(versions).await;
        for mode in ["from-start", "until-success"] {
            let order = format!("once {mode} {mode} ok");
            assert!(first.answers::<bool>(&order).await);
            assert!(!second.answers::<bool>(&order).await, "{versions:?}");
        }
    }
}
