//! On masters that evict keys, each version honours the copies that the other keeps in the ledger
//! (S29).

use futures::future::join_all;

use super::*;
use crate::support::server::DURABLE;
use crate::support::wait::{LIMIT, eventually};

const CACHE: [&str; 4] = ["--maxmemory", "8mb", "--maxmemory-policy", "volatile-lru"];
const LEDGER: &str = "{ledger-0}:since";
/// The same as that of a client without a quarantine.
const TTL: Duration = Duration::from_secs(120);
const MODES: [&str; 2] = ["from-start", "until-success"];

/// Runs `check` with the versions in each order. On one master no quorum can hide a mistake, and its
/// ledger has a birth, because the quarantine is on. The ledgers of three masters have none.
async fn in_each_set_up(check: impl AsyncFn(&Fleet, [Client; 2])) {
    for versions in BOTH_WAYS {
        println!("{versions:?} on one master");
        let (fleet, clients) = start_on_one_cache(versions).await;
        check(&fleet, clients).await;

        println!("{versions:?} on three masters");
        let fleet = Fleet::start_with(3, &CACHE).await;
        let clients = versions.map(|version| Client::start(version, &fleet));
        check(&fleet, clients).await;
    }
}

/// The clients observe the quarantine, which is over for this master.
async fn start_on_one_cache(versions: [&str; 2]) -> (Fleet, [Client; 2]) {
    let fleet = Fleet::start_with(1, &[DURABLE, &CACHE].concat()).await;
    fleet[0].mark_data("").await;
    let mut clients = versions.map(|version| Client::with_quarantine(version, fleet[0].url(), TTL));
    for client in &mut clients {
        client.passes("lock").await;
    }
    let first: Vec<String> = fleet[0].ask(&format!("ZRANGE {LEDGER} 0 0")).await;
    assert!(first[0].starts_with("begun:"), "{first:?}");
    (fleet, clients)
}

/// Fills the masters with data that has no TTL, until they have evicted every key that has one.
async fn fill(fleet: &Fleet) {
    join_all(fleet.iter().map(async |master| {
        master.run("SETRANGE ballast 8388608 x").await;
        eventually("it has evicted all that it can", async || {
            let keyspace = master.info("keyspace", "db0").await.unwrap();
            keyspace.contains("expires=0,")
        })
        .await;
    }))
    .await;
}

async fn make_room(fleet: &Fleet) {
    fleet.run("DEL ballast").await;
}

async fn evict(fleet: &Fleet) {
    fill(fleet).await;
    make_room(fleet).await;
}

impl Client {
    /// Checks that each kind of request is refused. A refusal may put the evicted keys back, so each
    /// follows an eviction of its own.
    async fn is_refused(&mut self, fleet: &Fleet, kinds: &[&str]) {
        for kind in kinds {
            evict(fleet).await;
            let is_granted: bool = self.answers(&format!("probe {kind}")).await;
            assert!(!is_granted, "{kind} is granted beside a holder");
        }
    }

    /// Acquires and releases. A copy that was left behind would outlast the test's limit.
    async fn passes(&mut self, order: &str) {
        self.does(order).await.unwrap();
        self.does("release").await;
    }
}

#[tokio::test]
async fn s29_an_evicted_lock_excludes_the_other_version_until_it_is_released() {
    in_each_set_up(async |fleet, [mut holder, mut other]| {
        let rivals = ["lock", "fence", "share"];
        for order in ["lock", "fence"] {
            holder.does(order).await.unwrap();
            other.is_refused(fleet, &rivals).await;
            evict(fleet).await;
            holder.does("extend").await.unwrap();
            other.is_refused(fleet, &rivals).await;
            evict(fleet).await;
            holder.does("release").await;
            evict(fleet).await;
            other.passes(order).await;
        }
        holder.does("keep").await;
        other.is_refused(fleet, &rivals).await;
    })
    .await;
}

#[tokio::test]
async fn s29_an_extension_and_a_release_on_full_masters_count_for_the_other_version() {
    in_each_set_up(async |fleet, [mut holder, mut other]| {
        for order in ["lock", "fence", "share"] {
            holder.does(order).await.unwrap();
            fill(fleet).await;
            holder.does("extend").await.unwrap();
            make_room(fleet).await;
            other.is_refused(fleet, &["lock"]).await;
            fill(fleet).await;
            holder.does("release").await;
            make_room(fleet).await;
            other.passes("lock").await;
        }
    })
    .await;
}

#[tokio::test]
async fn s29_each_evicted_share_excludes_the_writers_of_both_versions() {
    in_each_set_up(async |fleet, [mut first, mut second]| {
        let writers = ["lock", "fence"];
        first.does("share").await.unwrap();
        second.is_refused(fleet, &writers).await;

        // Another reader comes and goes, and the first share outlasts it.
        evict(fleet).await;
        second.does("share").await.unwrap();
        evict(fleet).await;
        second.does("release").await;
        second.is_refused(fleet, &writers).await;

        // Now the later share outlasts the first.
        evict(fleet).await;
        second.does("share").await.unwrap();
        evict(fleet).await;
        first.does("extend").await.unwrap();
        evict(fleet).await;
        first.does("release").await;
        first.is_refused(fleet, &writers).await;

        evict(fleet).await;
        second.does("release").await;
        evict(fleet).await;
        first.passes("lock").await;
    })
    .await;
}

#[tokio::test]
async fn s29_evicted_permits_stay_taken_for_the_other_version() {
    in_each_set_up(async |fleet, [mut first, mut second]| {
        let _: Vec<usize> = first.answers("collect").await;
        second.is_refused(fleet, &["permit", "permits"]).await;
        evict(fleet).await;
        first.answers::<()>("release permits").await;

        // Each version gets one of the two permits.
        evict(fleet).await;
        second.does("permit").await;
        first.is_refused(fleet, &["permits"]).await;
        evict(fleet).await;
        first.does("permit").await;
        for client in [&mut first, &mut second] {
            client.is_refused(fleet, &["permit"]).await;
        }

        evict(fleet).await;
        second.does("release permit").await;
        second.is_refused(fleet, &["permits"]).await;
        evict(fleet).await;
        first.does("release permit").await;
        evict(fleet).await;
        assert_eq!(second.answers::<Vec<usize>>("collect").await, [0, 1]);
    })
    .await;
}

#[tokio::test]
async fn s29_a_waiter_is_served_after_the_other_version_releases_an_evicted_lock() {
    in_each_set_up(async |fleet, [mut holder, mut waiter]| {
        holder.does("lock").await.unwrap();
        evict(fleet).await;
        waiter.0.tell(&"lock").await;
        // Only a request that was refused joins the queue.
        fleet.wait_until_queued(RESOURCE, 1).await;
        evict(fleet).await;
        fleet.wait_until_queued(RESOURCE, 1).await;
        holder.does("extend").await.unwrap();
        holder.does("release").await;
        assert_eq!(finished(waiter.0.answer::<Option<u64>>()).await, Some(0));
        holder.is_refused(fleet, &["lock"]).await;
    })
    .await;
}

#[tokio::test]
async fn s25_an_evicted_marker_makes_the_other_version_skip_and_no_other_run_does() {
    in_each_set_up(async |fleet, [mut first, mut second]| {
        let mut days = 350..;
        for (mode, result, counts) in [
            ("from-start", "ok", true),
            ("from-start", "fail", true),
            ("until-success", "ok", true),
            ("until-success", "fail", false),
        ] {
            for (other_mode, days) in MODES.into_iter().zip(&mut days) {
                for job in [format!("once 5%:{days}"), format!("every {days}")] {
                    let own = format!("{job} {mode} {result}");
                    let other = format!("{job} {other_mode} ok");
                    assert!(first.answers::<bool>(&own).await, "{own}");
                    evict(fleet).await;
                    let has_run: bool = second.answers(&other).await;
                    assert_eq!(has_run, !counts, "{own}; {other}");
                    evict(fleet).await;
                    assert!(!first.answers::<bool>(&own).await, "{own}; {other}");
                }
            }
        }
    })
    .await;
}

#[tokio::test]
async fn the_other_version_reads_the_result_of_an_evicted_marker_and_removes_it_for_good() {
    for versions in BOTH_WAYS {
        let (fleet, [mut runner, mut operator]) = start_on_one_cache(versions).await;
        let owner = format!("[::1]:client-{}", versions[0]);
        for (job, result) in [
            ("once a from-start ok", "succeeded"),
            ("once a from-start fail", "failed"),
            ("once a until-success ok", "succeeded"),
        ] {
            assert!(runner.answers::<bool>(job).await, "{versions:?}: {job}");
            evict(&fleet).await;
            let markers: Vec<[String; 2]> = operator.answers("markers").await;
            assert_eq!(markers, [[&owner, result]], "{versions:?}: {job}");
            evict(&fleet).await;
            assert_eq!(operator.answers::<usize>("unlock").await, 1);
            evict(&fleet).await;
            assert_eq!(copies(&fleet[0]).await, [""; 0], "{versions:?}: {job}");
        }
    }
}

#[tokio::test]
async fn the_other_version_lists_an_evicted_lock_and_unlocks_it_for_good() {
    for versions in BOTH_WAYS {
        for order in ["lock", "fence", "share", "permit"] {
            let (fleet, [mut holder, mut operator]) = start_on_one_cache(versions).await;
            holder.does(order).await;
            evict(&fleet).await;
            let owners: Vec<String> = operator.answers("owners").await;
            assert_eq!(owners, [format!("[::1]:client-{}", versions[0])], "{order}");
            // A live holder would take its lock back.
            drop(holder);
            evict(&fleet).await;
            assert_eq!(operator.answers::<usize>("unlock").await, 1, "{order}");
            evict(&fleet).await;
            assert_eq!(copies(&fleet[0]).await, [""; 0], "{versions:?}: {order}");
        }
    }
}

#[tokio::test]
async fn s26_the_other_version_resumes_an_evicted_ticket_once() {
    in_each_set_up(async |fleet, [mut first, mut second]| {
        let fence = first.does("fence").await;
        let ticket: String = first.answers("detach").await;
        second.is_refused(fleet, &["lock"]).await;
        evict(fleet).await;
        assert_eq!(second.does(&ticket).await, fence);
        first.is_refused(fleet, &["lock"]).await;
        evict(fleet).await;
        assert_eq!(first.does(&ticket).await, None);
        second.does("release").await;
        evict(fleet).await;
        assert_eq!(first.does(&ticket).await, None);
        first.passes("lock").await;
    })
    .await;
}

/// A counter that is behind the clock has no copy, because it starts again at the clock.
#[tokio::test]
async fn s16_both_versions_continue_an_evicted_counter_that_is_ahead_of_the_clock() {
    for versions in BOTH_WAYS {
        let (fleet, mut clients) = start_on_one_cache(versions).await;
        clients[0].passes("fence").await;
        let generation = info(&fleet[0], "replication", "master_replid").await;
        let hour = LONG_TTL.as_micros();
        let raise = format!("HINCRBY {{{RESOURCE}}}:fence {generation} {hour}");
        let raised: u64 = fleet[0].ask(&raise).await;
        for token in raised + 1..raised + 5 {
            assert_eq!(clients[0].does("fence").await, Some(token), "{versions:?}");
            clients[0].does("release").await;
            evict(&fleet).await;
            clients.reverse();
        }
    }
}

/// The ledger's copies. Checks that each is listed once more by its expiry, and that nothing else is.
async fn copies(master: &Server) -> Vec<String> {
    let members: Vec<String> = master.ask(&format!("ZRANGE {LEDGER} 0 -1")).await;
    let of_kind = |kind| {
        members
            .iter()
            .filter(move |member| member.starts_with(kind))
    };
    let reminder = |copy: &String| format!("t{}{copy}", &copy[copy.len() - 16..]);
    let mut reminders = Vec::from_iter(of_kind('k').map(reminder));
    reminders.sort();
    assert_eq!(Vec::from_iter(of_kind('t').cloned()), reminders);
    of_kind('k').cloned().collect()
}

/// Checks that the ledger has one copy for each holder in `key`, and no other. A copy that expired
/// before its key would show only much later, so this reads the expiry too.
async fn assert_copied(master: &Server, key: &str) {
    let now = async || {
        let (seconds, micros): (u64, u64) = master.ask("TIME").await;
        seconds * 1_000 + micros / 1_000
    };
    let (kind, mut holders) = match &*master.ask::<String>(&format!("TYPE {key}")).await {
        "zset" => {
            let shares = format!("ZRANGE {key} 0 -1 WITHSCORES");
            ('s', master.ask::<Vec<(String, u64)>>(&shares).await)
        }
        _ => {
            let value = master.ask(&format!("GET {key}")).await;
            // The clock is read first, so this time is not after the key's expiry.
            let expiry = now().await + master.ask::<u64>(&format!("PTTL {key}")).await;
            ('x', vec![(value, expiry)])
        }
    };
    holders.sort();
    let copies = copies(master).await;
    assert_eq!(copies.len(), holders.len(), "{copies:?}");
    for (copy, (value, expiry)) in copies.iter().zip(holders) {
        let (start, end) = copy.split_at(copy.len() - 16);
        assert_eq!(start, format!("k{}:{key}{kind}{value}", key.len()));
        let allowed = expiry..expiry + LIMIT.as_millis() as u64;
        assert!(allowed.contains(&end.parse().unwrap()), "{copy}: {expiry}");
    }
}

#[tokio::test]
async fn both_versions_keep_one_copy_for_each_holder_that_expires_with_its_key() {
    for versions in BOTH_WAYS {
        println!("{versions:?}");
        let (fleet, [mut first, mut second]) = start_on_one_cache(versions).await;
        let master = &fleet[0];
        for order in ["lock", "fence", "share"] {
            first.does(order).await.unwrap();
            assert_copied(master, RESOURCE).await;
            // The other version leaves the copy as it is, whether or not it puts the key back.
            let before = copies(master).await;
            second.is_refused(&fleet, &["lock"]).await;
            assert_eq!(copies(master).await, before);
            first.does("extend for long").await.unwrap();
            assert_copied(master, RESOURCE).await;
            first.does("release").await;
            assert_eq!(copies(master).await, [""; 0], "{order}");
        }

        first.does("share").await.unwrap();
        evict(&fleet).await;
        second.does("share").await.unwrap();
        assert_eq!(copies(master).await.len(), 2);
        for reader in [&mut first, &mut second] {
            assert_copied(master, RESOURCE).await;
            reader.does("release").await;
        }

        assert!(first.answers::<bool>("once a from-start ok").await);
        assert_copied(master, &format!("{{{RESOURCE}}}:once:a:run")).await;
    }
}
