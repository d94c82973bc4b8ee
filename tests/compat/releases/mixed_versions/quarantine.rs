//! One version reads the marks of another: those of `max_pause`, and those that date a server with
//! a false uptime or a clock that was set back.

use futures::future::join_all;

use super::*;
use crate::support::imitation::Imitation;
use crate::support::wait::eventually;

#[tokio::test]
async fn s24_a_pause_that_one_version_has_ended_is_over_for_the_other() {
    join_all(BOTH_WAYS.map(|[writer, reader]| end_pause(writer, reader))).await;
}

async fn end_pause(writer: &str, reader: &str) {
    let server = Server::start().await;
    // A pause also lasts until the server is that old, and only a mark can make a server old.
    let imitated = Imitation::REDIS_CLOUD.in_front_of(server.addr()).await;
    let url = format!("redis://{imitated}");
    let short_pause = Duration::from_secs(1);
    let mut witness = Client::with_max_pause(writer, url.clone(), LONG_TTL, short_pause);
    witness.does("lock").await.unwrap();
    witness.does("release").await;

    let run_id = info(&server, "server", "run_id").await;
    let start_mark = format!("{{writable-{run_id}}}:since");
    let end_mark = format!("{{voting-{run_id}}}:since");
    for mark in [&start_mark, &end_mark] {
        assert!(server.get(mark).await.is_some(), "{writer} left no {mark}");
    }

    // The server becomes older than this pause, but stays in quarantine. So only a client that
    // reads the backdated start mark gets a lock soon.
    let long_pause = LONG_TTL / 4;
    let age = LONG_TTL / 2;
    let age_mark = format!("{{{run_id}}}:since");
    server
        .run(&format!("DECRBY {age_mark} {}", age.as_micros()))
        .await;
    // The start mark's age is the part of its TTL that has passed.
    let remaining: u64 = server.ask(&format!("TTL {start_mark}")).await;
    let backdated = remaining - age.as_secs();
    server
        .run(&format!("EXPIRE {start_mark} {backdated}"))
        .await;
    // The newcomer may not store an end mark of its own, so it must read the witness's.
    let keys = format!("~*{RESOURCE}* ~{age_mark} ~{start_mark} %R~{end_mark}");
    server
        .run(&format!("ACL SETUSER default resetkeys {keys}"))
        .await;
    let mut newcomer = Client::with_max_pause(reader, url, LONG_TTL, long_pause);
    finished(newcomer.does("lock")).await.unwrap();
}

#[tokio::test]
async fn s13_a_server_with_a_false_uptime_is_as_old_as_the_mark_of_the_other_version() {
    for [writer, reader] in BOTH_WAYS {
        // The mark is named after the ids that the server shows.
        let server = Server::start().await;
        let run_id = info(&server, "server", "run_id").await;
        date(&server, Imitation::REDIS_CLOUD, &run_id, writer, reader).await;

        let server = Server::start().await;
        let run_id = info(&server, "server", "run_id").await;
        let replication_id = info(&server, "replication", "master_replid").await;
        let both_ids = format!("{run_id}-{replication_id}");
        let without_uptime = Imitation::without(&["uptime_in_seconds"]);
        date(&server, without_uptime, &both_ids, writer, reader).await;
    }
}

#[tokio::test]
async fn s13_a_server_whose_clock_was_set_back_is_as_old_as_the_other_versions_second_mark() {
    for [writer, reader] in BOTH_WAYS {
        let server = Server::start().await;
        let run_id = info(&server, "server", "run_id").await;
        let (seconds, _): (u64, u64) = server.ask("TIME").await;
        let future = (Duration::from_secs(seconds) + LONG_TTL).as_micros();
        server
            .run(&format!("SET {{{run_id}}}:since {future} EX 3600"))
            .await;
        let name = format!("corrected-{run_id}");
        date(&server, Imitation::REDIS_CLOUD, &name, writer, reader).await;
    }
}

async fn date(server: &Server, imitation: Imitation, name: &str, writer: &str, reader: &str) {
    let url = format!("redis://{}", imitation.in_front_of(server.addr()).await);
    let mark = format!("{{{name}}}:since");
    let mut witness = Client::with_quarantine(writer, url.clone(), DEFAULT_TTL);
    witness.0.tell(&"lock").await;
    eventually(&format!("{writer} leaves {mark}"), async || {
        server.get(&mark).await.is_some()
    })
    .await;
    drop(witness);
    assert_reads_mark(reader, url, server, &mark).await;
}
