//! A flush counts as a restart (S13), in which holders reclaim their locks (S20).

use std::cell::Cell;

use redquorum::Redlock;

use super::*;
use crate::quarantine::{SHORT, grow_up, is_quarantined, long_quarantine, short_quarantine};
use crate::support;
use crate::support::client::{cold, state, until_unhealthy};
use crate::support::fleet::Fleet;

/// Checks that `lose` takes no lock from its holder, and gives none to a running or a new client.
pub async fn assert_counts_as_restart(fleet: &Fleet, lose: impl AsyncFn(&Server)) {
    let builder = || Redlock::builder().masters(fleet.urls());
    let (holder, running) = tokio::join!(connect(builder()), connect(builder()));
    let mut all = Vec::new();
    for kind in [
        Kind::Plain,
        Kind::Fenced,
        Kind::Shared,
        Kind::OneOf,
        Kind::Run,
    ] {
        let name = format!("{kind:?}");
        let held = kind.call(&holder, &name).acquire(LIMIT).await.unwrap();
        fleet.until_held(&held.lease()).await;
        all.push((kind, name, held));
    }
    for server in fleet.iter() {
        lose(server).await;
    }
    let new = cold(builder());
    for is_after_quarantine in [false, true] {
        for rival in [&running, &new] {
            if is_after_quarantine {
                rival
                    .lock("free")
                    .wait(LIMIT)
                    .await
                    .unwrap()
                    .release()
                    .await
                    .unwrap();
            }
            for (kind, name, _) in &all {
                let granted = kind.rival().call(rival, name).acquire(Wait::No).await;
                assert!(granted.is_err(), "{kind:?} has a second holder");
            }
        }
    }
    for (_, _, held) in all {
        held.release().await.unwrap();
    }
}

#[tokio::test]
async fn s20_holders_keep_their_locks_through_a_flush() {
    let check = async |(masters, arguments, command): (usize, &[&str], &str)| {
        let fleet = Fleet::start_with(masters, arguments).await;
        assert_counts_as_restart(&fleet, async |server| server.run(command).await).await;
    };
    let evicting = cache("volatile-lru");
    let without_client = [&evicting[..], &["--rename-command", "CLIENT", ""]].concat();
    let cases = [
        (1, &[][..], "FLUSHDB"),
        (3, &[], "FLUSHALL ASYNC"),
        (1, &evicting, "FLUSHALL"),
        (1, &without_client, "FLUSHDB"),
    ];
    futures::future::join_all(cases.map(check)).await;
}

#[tokio::test]
async fn s13_a_first_client_waits_only_if_the_server_was_flushed() {
    for is_flushed in [false, true] {
        let server = Server::start().await;
        grow_up(&server).await;
        if is_flushed {
            server.wipe().await;
        }
        let began = std::time::Instant::now();
        let redlock = cold(long_quarantine([server.url()]));
        until_unhealthy(&redlock, &["quarantine"]).await;
        let age = state(&redlock, 0).await.age.unwrap();
        match is_flushed {
            true => assert!(age <= began.elapsed(), "{age:?}"),
            false => assert!(age >= SHORT, "{age:?}"),
        }
    }
}

#[tokio::test]
async fn a_flush_of_another_database_changes_nothing() {
    let server = Server::start().await;
    grow_up(&server).await;
    let url = format!("{}/1", server.url());
    let builder = || patient(Redlock::builder().masters([&url]).ttl(SHORT));
    let redlock = connect(builder()).await;
    let connections = server.client_ids().await;
    server.run("FLUSHDB").await;
    let guard = redlock.lock("a").try_once().await.unwrap();
    assert!(!server.has_closed_one_of(&connections).await);
    assert!(!is_quarantined(
        state(&cold(builder()), 0).await.fault.as_ref()
    ));
    drop(guard);
}

/// No server reports `SWAPDB`, and none reports a flush over RESP2. The first poll always reads the
/// ledger, so the loss also comes after it.
#[tokio::test]
async fn s13_a_loss_that_the_server_does_not_report_is_noticed() {
    let check = async |(arguments, command, polls): (&[&str], &str, u64)| {
        let server = Server::start_with(arguments).await;
        let redlock = connect(patient(short_quarantine([server.url()]))).await;
        await_polls(&server, polls).await;
        let birth = async || -> Vec<String> { server.ask(&format!("ZRANGE {LEDGER} 0 0")).await };
        assert_contains!(birth().await[0], "begun:");
        server.run(command).await;
        eventually("the client has noticed", async || {
            birth()
                .await
                .iter()
                .any(|birth| birth.starts_with("emptied:"))
        })
        .await;
        drop(redlock);
    };
    let cases = [
        (&[][..], "SWAPDB 0 1", 0),
        (&[], "SWAPDB 0 1", 2),
        (&["--rename-command", "HELLO", ""], "FLUSHDB", 0),
        (&["--rename-command", "HELLO", ""], "FLUSHDB", 2),
    ];
    futures::future::join_all(cases.map(check)).await;
}

/// Waits until an idle client has sent this many `INFO`s, and returns how many `ZRANGE`s it has sent.
async fn await_polls(server: &Server, polls: u64) -> u64 {
    let (infos, reads) = (
        server.calls(&["info"]).await,
        server.calls(&["zrange"]).await,
    );
    // Each count is an `INFO` itself.
    let own = Cell::new(1);
    eventually("the client has polled", async || {
        own.update(|count| count + 1);
        server.calls(&["info"]).await >= infos + own.get() + polls
    })
    .await;
    server.calls(&["zrange"]).await - reads
}

#[tokio::test]
async fn p5_an_idle_client_of_a_server_with_one_database_reads_the_ledger_only_once() {
    let server = Server::start().await;
    let _redlock = connect(patient(short_quarantine([server.url()]))).await;
    assert!(await_polls(&server, 3).await <= 1);
}

#[tokio::test]
async fn s13_a_key_that_has_outlived_a_flush_spares_the_first_client_its_quarantine() {
    let check = async |(command, is_proved): (&str, bool)| {
        let server = Server::start().await;
        server.run("SET old text").await;
        eventually("the key is old", async || {
            server.ask::<u64>("OBJECT IDLETIME old").await > SHORT.as_secs() + 2
        })
        .await;
        let mut other_database = support::inspect::connection(&format!("{}/1", server.url())).await;
        let command = redis::Cmd::new()
            .arg(Vec::from_iter(command.split(' ')))
            .take();
        command.exec_async(&mut other_database).await.unwrap();

        let before: u64 = server.ask::<(u64, u64)>("TIME").await.0;
        let redlock = cold(long_quarantine([server.url()]));
        let error = redlock.lock("a").try_once().await.unwrap_err();
        let birth: Vec<String> = server.ask(&format!("ZRANGE {LEDGER} 0 0")).await;
        let since: u64 = birth[0].strip_prefix("emptied:").unwrap().parse().unwrap();
        assert_eq!(since / 1_000_000 < before, is_proved, "{command:?}");
        if !is_proved {
            assert_contains!(error, "one of its databases has been flushed or swapped");
        }
    };
    let cases = [("FLUSHDB", true), ("SWAPDB 1 2", false)];
    futures::future::join_all(cases.map(check)).await;
}

#[tokio::test]
async fn s13_a_running_client_tells_new_ones_of_a_swap_with_another_ledger() {
    let server = Server::start().await;
    connect(patient(short_quarantine([format!("{}/1", server.url())]))).await;
    let _running = connect(patient(short_quarantine([server.url()]))).await;
    server.run("SWAPDB 0 1").await;
    eventually("the birth shows the loss", async || {
        let members: Vec<String> = server.ask(&format!("ZRANGE {LEDGER} 0 -1")).await;
        matches!(&members[..], [birth] if birth.starts_with("emptied:"))
    })
    .await;
}
