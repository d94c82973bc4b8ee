//! The work of a command on a server with a ledger does not grow with the other holders.

use std::time::Duration;

use futures::future::join_all;
use redquorum::Inspection;

use super::*;
use crate::quarantine::limited_user;
use crate::support;

async fn statistic(server: &Server, name: &str) -> u64 {
    server.info("stats", name).await.unwrap().parse().unwrap()
}

/// The commands that the server executes, also inside scripts, while `work` runs.
async fn commands_of(server: &Server, work: impl Future) -> u64 {
    let before = statistic(server, "total_commands_processed").await;
    work.await;
    statistic(server, "total_commands_processed").await - before
}

/// The commands for extending and releasing so many holders, on a server that evicts each key at once.
async fn commands_over_the_limit(holders: usize, is_shared: bool) -> u64 {
    let server = Server::start_with(&cache("volatile-lru")).await;
    let builder = patient(server.builder()).ttl(LONG_TTL);
    let (redlock, rival) = tokio::join!(connect(builder.clone()), connect(builder));
    let (mut guards, mut permits) = (Vec::new(), Vec::new());
    for _ in 0..holders {
        match is_shared {
            true => guards.push(redlock.lock("a").shared().await.unwrap()),
            false => permits.push(redlock.lock("a").one_of(holders).await.unwrap()),
        }
    }
    guards.extend(permits.into_iter().map(Into::into));
    squeeze(&server).await;
    server.run("CONFIG SET maxmemory 1").await;
    let last = guards.pop().unwrap();
    let work = async {
        for extended in join_all(guards.iter().map(|guard| guard.extend(2 * LONG_TTL))).await {
            extended.unwrap();
        }
        for released in join_all(guards.drain(..).map(|guard| guard.release())).await {
            released.unwrap();
        }
    };
    let commands = commands_of(&server, work).await;
    server.run("CONFIG SET maxmemory 100mb").await;
    if is_shared {
        assert!(rival.lock("a").try_once().await.unwrap_err().is_busy());
    }
    last.release().await.unwrap();
    assert_eq!(members(&server).await, 0);
    commands
}

#[tokio::test]
async fn s29_ten_times_the_holders_take_about_ten_times_the_commands() {
    for (few, is_shared) in [(50, true), (30, false)] {
        let small = commands_over_the_limit(few, is_shared).await;
        let large = commands_over_the_limit(10 * few, is_shared).await;
        assert!(large <= 20 * small, "{is_shared}: {small}, {large}");
    }
}

/// A client that finds the key takes it for complete, and an older one would find its share missing.
#[tokio::test]
async fn s29_an_evicted_read_lock_is_put_back_whole_or_not_at_all() {
    for readers in [1, 2, 3, 4, 5, 64] {
        let server = Server::start_with(&cache("volatile-lru")).await;
        let redlock = connect(patient(server.builder()).ttl(LONG_TTL)).await;
        let mut shares = Vec::new();
        for _ in 0..readers {
            shares.push(redlock.lock("a").shared().await.unwrap());
        }
        for share in [&shares[0], &shares[readers - 1]] {
            squeeze(&server).await;
            share.extend(2 * LONG_TTL).await.unwrap();
            let in_key: usize = server.ask("ZCARD a").await;
            assert_eq!(in_key, if readers < 4 { readers } else { 0 });
        }
        let Inspection::Held(holders) = redlock.inspect("a").await else {
            panic!("{readers} readers are not shown");
        };
        assert_eq!(holders.len(), readers);
    }
}

#[tokio::test]
async fn held_permits_cost_a_waiter_no_commands_and_their_extensions_few_bytes() {
    const PERMITS: usize = 1_024;
    let mut costs = Vec::new();
    for policy in ["noeviction", "volatile-lru"] {
        let server = Server::start_with(&cache(policy)).await;
        let builder = patient(server.builder()).ttl(LONG_TTL);
        let (redlock, waiter) = tokio::join!(connect(builder.clone()), connect(builder));
        let mut permits = Vec::new();
        for _ in 0..PERMITS {
            let request = redlock.lock("a").ttl(Duration::from_secs(600));
            permits.push(request.one_of(PERMITS).await.unwrap());
        }
        // The first extension loads the script.
        permits[0].extend(LONG_TTL).await.unwrap();
        let before = statistic(&server, "total_net_input_bytes").await;
        for extended in join_all(permits.iter().map(|permit| permit.extend(LONG_TTL))).await {
            extended.unwrap();
        }
        let bytes = statistic(&server, "total_net_input_bytes").await - before;
        costs.push(bytes);

        // The holders' monitors read each key once, with GET. Nothing else may cost a PTTL for each.
        server.run("CONFIG RESETSTAT").await;
        let request = waiter.lock("a").wait(LIMIT).one_of(PERMITS);
        let joins = eventually("it has joined", async || {
            server.ask::<bool>("EXISTS {a}:permit:any:queue").await
        });
        tokio::select! {
            _ = request.into_future() => panic!("a permit is free"),
            () = joins => {}
        }
        let pttls = server.commandstats("pttl").await;
        assert!(pttls < PERMITS as u64 / 4, "{policy}: {pttls}");
    }
    assert!(costs[1] <= 5 * costs[0], "{costs:?}");
}

#[tokio::test]
async fn s29_a_reader_whose_script_fails_leaves_no_part_of_an_evicted_read_lock() {
    let server = Server::start_with(&cache("volatile-lru")).await;
    let redlock = connect(patient(server.builder()).ttl(LONG_TTL)).await;
    let limited = support::builder().masters([limited_user(&server, "-type").await]);
    let limited = connect(patient(limited)).await;
    let mut shares = Vec::new();
    for _ in 0..8 {
        shares.push(redlock.lock("a").shared().await.unwrap());
    }
    squeeze(&server).await;
    let error = limited.lock("a").shared().try_once().await.unwrap_err();
    assert_contains!(error, "read locks need");
    assert!(!server.ask::<bool>("EXISTS a").await);
    for share in shares {
        share.release().await.unwrap();
    }
}

/// A waiter that the server kept out of the queue would poll.
#[tokio::test]
async fn a_server_over_its_limit_lets_a_waiter_for_an_evicted_lock_join_the_queue() {
    let server = Server::start_with(&cache("volatile-lru")).await;
    let builder = patient(server.builder()).ttl(LONG_TTL);
    let (holder, waiter) = tokio::join!(connect(builder.clone()), connect(builder));
    let _ticket = holder.lock("a").await.unwrap().detach(LONG_TTL).await;
    squeeze(&server).await;
    server.run("CONFIG SET maxmemory 1").await;
    server.run("CONFIG RESETSTAT").await;
    // Only a join that was accepted gives the queue a TTL.
    let joins = eventually("it has joined", async || {
        server.commandstats("pexpire").await > 0
    });
    tokio::select! {
        _ = waiter.lock("a").wait(Wait::Forever).into_future() => panic!("the wait has ended"),
        () = joins => {}
    }
}
