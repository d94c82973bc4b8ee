//! Many locks in one script call, on a server that may evict.

use futures::future::join_all;
use redquorum::{ExtendError, Guard, LockError, Redlock, ReleaseError};
use tokio::task::unconstrained;

use super::{LEDGER, cache, members, squeeze};
use crate::support::client::{connect, patient};
use crate::support::server::Server;
use crate::support::wait::LONG_TTL;

/// Runs work on the only worker thread, so that all commands that it asks for at once queue up.
async fn on_the_worker<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> T {
    tokio::spawn(unconstrained(work)).await.unwrap()
}

async fn start() -> (Server, Redlock, Redlock) {
    let server = Server::start_with(&cache("volatile-lru")).await;
    let client = || connect(patient(server.builder()));
    let (holder, rival) = tokio::join!(client(), client());
    (server, holder, rival)
}

async fn try_all(redlock: &Redlock, count: usize) -> Vec<Result<Guard, LockError>> {
    let request = |number| redlock.lock(format!("k{number}")).ttl(LONG_TTL);
    on_the_worker(join_all(
        (0..count).map(|number| request(number).try_once()),
    ))
    .await
}

async fn take_all(redlock: &Redlock, count: usize) -> Vec<Guard> {
    let guards = try_all(redlock, count).await;
    guards.into_iter().map(Result::unwrap).collect()
}

async fn script_calls(server: &Server) -> u64 {
    server.commandstats("evalsha").await + server.commandstats("eval").await
}

/// The copy of each lock must not expire before its key, and not much later.
async fn assert_copies_match(server: &Server, guards: &[Guard]) {
    const LEAD_OF_COPY: &str = "
        local stem = 'k' .. #KEYS[1] .. ':' .. KEYS[1]
        local copies = redis.call('ZRANGEBYLEX', KEYS[2], '[' .. stem, '(' .. stem .. '~')
        assert(#copies == 1 and string.sub(copies[1], #stem + 2, -17) == redis.call('GET', KEYS[1]))
        local time = redis.call('TIME')
        return string.sub(copies[1], -16) - time[1] * 1000 - math.floor(time[2] / 1000) - redis.call('PTTL', KEYS[1])";
    for guard in guards {
        let mut script = redis::cmd("EVAL");
        script.arg((LEAD_OF_COPY, 2, guard.resource(), LEDGER));
        let lead: i64 = crate::support::inspect::ask(&server.url(), &script).await;
        assert!((0..60_000).contains(&lead), "{lead}");
    }
    assert_eq!(members(server).await, 2 * guards.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s29_batched_locks_outlive_evictions_and_leave_nothing() {
    for count in [3_usize, 64, 200] {
        let (server, holder, rival) = start().await;
        // The first batch loads the scripts. A periodic sweep may add a call.
        on_the_worker(join_all(
            take_all(&holder, count)
                .await
                .into_iter()
                .map(Guard::release),
        ))
        .await;
        let most = count.div_ceil(64) as u64 + 1;
        let before = script_calls(&server).await;
        let mut guards = take_all(&holder, count).await;
        let calls = script_calls(&server).await - before;
        assert!(calls <= most, "{calls}");
        assert_copies_match(&server, &guards).await;

        for (ttl, is_evicted) in [
            (2 * LONG_TTL, false),
            (3 * LONG_TTL, true),
            (LONG_TTL, true),
        ] {
            if is_evicted {
                squeeze(&server).await;
            }
            let refusals = try_all(&rival, count).await;
            assert!(
                refusals
                    .iter()
                    .all(|each| each.as_ref().is_err_and(LockError::is_busy))
            );
            let extend =
                |guard: Guard| async move { guard.extend(ttl).await.map(|_| guard).unwrap() };
            guards = on_the_worker(join_all(guards.into_iter().map(extend))).await;
            assert_copies_match(&server, &guards).await;
        }
        assert!(
            server.ask::<u64>("TTL k0").await > 2 * LONG_TTL.as_secs(),
            "S10"
        );

        squeeze(&server).await;
        let released = on_the_worker(join_all(guards.into_iter().map(Guard::release))).await;
        assert!(released.iter().all(Result::is_ok));
        assert_eq!(members(&server).await, 0);
        take_all(&rival, count).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_each_lock_of_a_batch_has_its_own_result_also_after_a_flush_of_the_scripts() {
    for command in ["PING", "SCRIPT FLUSH", "ACL SETUSER default -mget"] {
        let (server, holder, _) = start().await;
        on_the_worker(async move {
            server.run("LPUSH k0 item").await;
            server.run(command).await;
            let mut guards = try_all(&holder, 16).await;
            guards.remove(0).unwrap_err();
            let guards = Vec::from_iter(guards.into_iter().map(Result::unwrap));
            for spoil in ["DEL k1", "LPUSH k1 item", "SET k2 other", command] {
                server.run(spoil).await;
            }
            let extended = join_all(guards.iter().map(|guard| guard.extend(2 * LONG_TTL))).await;
            assert_matches!(extended[..2], [Err(ExtendError::Lost { .. }), Err(_)]);
            assert!(extended[2..].iter().all(Result::is_ok));
            let released = join_all(guards.into_iter().map(Guard::release)).await;
            assert_matches!(released[..2], [Err(ReleaseError::NotHeld { .. }), Err(_)]);
            assert!(released[2..].iter().all(Result::is_ok));
            for key in ["k0", "k1", "k2"] {
                assert_eq!(server.ask::<i64>(&format!("TTL {key}")).await, -1);
            }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_full_server_extends_and_releases_a_batch_but_grants_none() {
    let (server, holder, rival) = start().await;
    on_the_worker(async move {
        let guards = take_all(&holder, 16).await;
        server.run("CONFIG SET maxmemory 1").await;
        let extended = join_all(guards.iter().map(|guard| guard.extend(2 * LONG_TTL))).await;
        assert!(extended.iter().all(Result::is_ok), "{extended:?}");
        let releases = join_all(guards.into_iter().map(Guard::release));
        let takes = join_all((0..16).map(|number| holder.lock(format!("k{number}")).try_once()));
        let (released, mut refusals) = tokio::join!(biased; releases, takes);
        assert!(released.iter().all(Result::is_ok));
        refusals.extend(try_all(&rival, 16).await);
        for refusal in refusals {
            assert_contains!(refusal.unwrap_err(), "OOM");
        }
        assert_eq!(members(&server).await, 0);
    })
    .await;
}
