//! The samples of docs/fencing.md: writes that a later owner's make void. In each, the late
//! write of an earlier owner is refused (S16).

use redquorum::{MemoryMaster, Redlock};
use rustix::process::Signal;

use super::processes::TTL;
use crate::guarded_set;
use crate::support::client::{connect, patient};
use crate::support::fleet::Fleet;
use crate::support::process::{self, Process};
use crate::support::server::Server;
use crate::support::shards::Shards;
use crate::support::wait::{LIMIT, LONG_TTL};

/// The tokens of an owner and of the next one.
async fn tokens() -> (u64, u64) {
    let master = MemoryMaster::new("memory");
    let builder = Redlock::builder().memory_masters([&master]);
    let redlock = builder.build().unwrap();
    let token = async || redlock.lock("a").fenced().await.unwrap().fencing_token();
    (token().await, token().await)
}

#[tokio::test]
async fn s16_redis_refuses_the_late_write() {
    let (late, current) = tokens().await;
    let server = Server::start().await;
    let mut connection = server.connection().await;
    let set = async |value: &str, token| {
        let mut connection = connection.clone();
        let written = guarded_set::set(&mut connection, "stock", value, token).await;
        written.unwrap()
    };
    assert!(set("10", late).await);
    for token in [current, late] {
        let read = guarded_set::get(&mut connection.clone(), "stock", token).await;
        assert_eq!(read.unwrap().as_deref(), Some("10"));
        assert!(!set("11", late).await, "between a read and its write");
    }
    assert!(set("9", current).await);
    assert!(!set("11", late).await);
    assert_eq!(server.get("stock").await.unwrap(), b"9");
    assert!(set("8", current).await, "an owner writes more than once");
    assert_eq!(server.get("stock").await.unwrap(), b"8");

    let mut evaluate = redis::cmd("EVAL");
    evaluate.arg(include_str!("../../../docs/samples/guarded_set.lua"));
    evaluate
        .arg(2)
        .arg("new")
        .arg("{new}:written")
        .arg("1")
        .arg("none");
    let answer: redis::RedisResult<bool> = evaluate.query_async(&mut connection).await;
    assert!(answer.is_err(), "a token that is no number wedges nothing");
    assert!(server.get("{new}:written").await.is_none());
}

/// One with a hash tag of its own, too, has what is kept beside it in its slot.
#[tokio::test]
async fn a_cluster_takes_the_guarded_write() {
    let shards = Shards::start(1, 0).await;
    let mut connection = shards.nodes[0].connection().await;
    for key in ["stock", "{7}:stock", "stock{7}"] {
        for (token, written) in [(5, true), (4, false), (5, true)] {
            let outcome = guarded_set::set(&mut connection, key, "1", token).await;
            assert_eq!(outcome, Ok(written), "{key}");
        }
    }
}

/// The clocks of two masters jump past the TTL while the lock is held: two
/// owners at once are possible then, which is beyond what a lease can prevent.
#[tokio::test]
async fn s16_two_owners_by_clocks_that_jumped_are_told_apart_by_the_resource() {
    let fleet = Fleet::start(3).await;
    let resource = Server::start().await;
    let redlock = connect(patient(fleet.builder()).ttl(LONG_TTL)).await;
    // A lock that is extended would notice its loss.
    let first = redlock.lock("a").ttl(LONG_TTL).fenced().await.unwrap();
    fleet.until_held(&first.lease()).await;
    for master in fleet.iter().take(2) {
        master.run("PEXPIRE a 0").await;
    }
    let second = fleet.client().await.lock("a").fenced().await.unwrap();
    assert!(first.is_valid() && second.is_valid(), "both believe it");
    let mut connection = resource.connection().await;
    for (owner, value, is_written) in [(second, "second", true), (first, "first", false)] {
        let written = guarded_set::set(&mut connection, "stock", value, owner.fencing_token());
        assert_eq!(written.await, Ok(is_written));
    }
    assert_eq!(resource.get("stock").await.unwrap(), b"second");
}

/// Not a test: an owner that writes when its parent says so.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by the test of a process that is stopped"]
async fn owner_that_writes() {
    let Some((masters, resource)) = process::argument::<(Vec<String>, String)>() else {
        return;
    };
    let builder = support::builder().masters(masters).ttl(TTL);
    let redlock = connect(support::pin_timeout(builder).wait(LIMIT)).await;
    let lock = redlock.lock("a").auto_extend().fenced().await.unwrap();
    process::answer(&"held");
    // Some work, in the middle of which it is stopped: then, without another look at
    // its lease, its write.
    let token = lock.fencing_token();
    process::requests::<()>().next().unwrap();
    let mut connection = support::inspect::connection(&resource).await;
    let written = guarded_set::set(&mut connection, "stock", "late", token).await;
    process::answer(&written.unwrap());
}

#[tokio::test]
async fn s16_the_write_of_a_process_that_was_stopped_past_its_lease_is_refused() {
    let fleet = Fleet::start(3).await;
    let resource = Server::start().await;
    let argument = (fleet.urls(), resource.url());
    let mut sleeper = Process::test("fencing::guarded_writes::owner_that_writes", &argument);
    assert_eq!(sleeper.answer::<String>().await, "held");

    sleeper.signal(Signal::STOP);
    let next = fleet.client().await;
    let next = next.lock("a").fenced().await.unwrap();
    let mut connection = resource.connection().await;
    let mut write = async |value| {
        let written = guarded_set::set(&mut connection, "stock", value, next.fencing_token());
        written.await.unwrap()
    };
    assert!(write("mine").await);

    sleeper.signal(Signal::CONT);
    sleeper.tell(&()).await;
    assert!(
        !sleeper.answer::<bool>().await,
        "the late write was accepted"
    );
    assert!(sleeper.wait().await.success());
    assert_eq!(resource.get("stock").await.unwrap(), b"mine");
    assert!(write("once more").await);
}
