//! Servers that forbid commands. This file has users with few permissions, down to the very line
//! that docs/servers.md gives.

mod full_server;
mod queues;
mod renamed_commands;
mod scriptless;

use std::time::Duration;

use redquorum::{Builder, Fault, Inspection, LockError, Redlock};

use crate::quarantine::long_quarantine;
use crate::support::client::{self, cold, connect, patient, until_all_vote, until_unhealthy};
use crate::support::fleet::Fleet;
use crate::support::proxy::Proxy;
use crate::support::server::{DURABLE, Server};
use crate::support::shards::Shards;
use crate::support::time::{MINUTE, SECOND};
use crate::support::wait::{LIMIT, eventually};
use crate::support::{self, inspect};

/// The words of one of the documented lines, after `SETUSER`.
pub fn documented(index: usize) -> Vec<&'static str> {
    let mut lines = include_str!("../../../docs/servers.md")
        .lines()
        .filter_map(|line| line.strip_prefix("ACL SETUSER "));
    let line = lines.nth(index).expect("docs/servers.md has the line");
    line.split(' ').collect()
}

pub async fn set_user(server: &Server, rules: &[&str]) {
    let mut acl = redis::cmd("ACL");
    acl.arg("SETUSER").arg(rules);
    let _: () = inspect::ask(&server.url(), &acl).await;
}

fn builder(address: impl std::fmt::Display) -> Builder {
    support::builder()
        .masters([format!("redis://redquorum:password@{address}")])
        .key_prefix("lock:")
}

/// It is cold, because a health check would try commands that the user lacks.
fn redlock(server: &Server) -> Redlock {
    cold(patient(builder(server.addr())))
}

/// How many commands the server has refused for want of permission.
pub async fn denied(server: &Server) -> usize {
    server.ask::<Vec<redis::Value>>("ACL LOG").await.len()
}

#[tokio::test]
async fn the_documented_line_is_enough_for_everything() {
    let server = Server::start().await;
    set_user(&server, &documented(0)).await;
    let proxy = Proxy::in_front_of(server.addr()).await;
    let redlock = cold(builder(proxy.addr()));
    // Redis 6 does not count subcommands.
    let kills =
        async || server.commandstats("client|kill").await + server.commandstats("client").await;
    for _ in 0..2 {
        server.run("SCRIPT FLUSH").await;
        let lock = redlock.lock("a").await.unwrap();
        lock.extend(20 * SECOND).await.unwrap();
        lock.release().await.unwrap();
        // A silent connection is pinged, compared with a new one, and killed.
        let before = kills().await;
        proxy.hold_requests_with("NX");
        redlock
            .lock("b")
            .retry(support::single_round())
            .await
            .unwrap_err();
        eventually("it is killed", async || kills().await > before).await;
        proxy.release_held();
        eventually("the lock can be had again", async || {
            redlock.lock("c").try_once().await.is_ok()
        })
        .await;
    }
    assert_eq!(denied(&server).await, 0);
}

#[tokio::test]
async fn the_documented_line_is_enough_to_run_a_job_once() {
    let server = Server::start().await;
    set_user(&server, &documented(0)).await;
    let redlock = redlock(&server);
    let mut runs = 0;
    for _ in 0..2 {
        let plain = redlock.lock("a").once("run", 60 * SECOND);
        let retried = redlock.lock("b").once("run", 60 * SECOND).until_success();
        for once in [plain, retried] {
            let job = once.run(async |_| {
                runs += 1;
                anyhow::Ok(())
            });
            let _outcome = job.await.unwrap();
        }
    }
    assert_eq!(runs, 2);
    assert_eq!(denied(&server).await, 0);
}

#[tokio::test]
async fn the_documented_line_is_enough_to_wait_for_several_permits() {
    let server = Server::start().await;
    set_user(&server, &documented(0)).await;
    let all = || redlock(&server).lock("a").some_of(2, 2);
    let held = all().await.unwrap();
    let waiters =
        [all(), all()].map(|request| tokio::spawn(async { drop(request.await.unwrap()) }));
    eventually("both queue", async || {
        let keys = server.keys().await;
        let has = |key: &str| keys.contains(&key.into());
        has("lock:{a}:permit:any:queue") && has("lock:{a}:permit:turnstile:queue")
    })
    .await;
    held.release().await.unwrap();
    for waiter in waiters {
        waiter.await.unwrap();
    }
}

/// Takes and extends a lock, if that is allowed. Somebody waits for it, and is woken.
async fn hand_on(redlock: &Redlock, server: &Server) {
    let Ok(lock) = redlock.lock("a").try_once().await else {
        return;
    };
    server.run("SCRIPT FLUSH").await;
    let _ = lock.extend(20 * SECOND).await;
    redlock.inspect("a").await;
    let other = self::redlock(server);
    let waiting = tokio::spawn(other.lock("a").into_future());
    eventually("it waits", async || {
        server.keys().await.len() > 1 || denied(server).await > 0
    })
    .await;
    let _ = lock.release().await;
    // Without some permissions it never gets the lock.
    eventually("it has the lock", async || {
        waiting.is_finished() || denied(server).await > 0
    })
    .await;
    waiting.abort();
}

#[tokio::test]
async fn each_permission_of_the_line_is_needed() {
    let server = Server::start().await;
    let line = documented(0);
    for without in line.iter().filter(|word| word.starts_with('+')) {
        let mut rules = vec!["redquorum", "reset"];
        rules.extend(line[1..].iter().filter(|word| word != &without));
        set_user(&server, &rules).await;
        server.run("ACL LOG RESET").await;
        server.run("SCRIPT FLUSH").await;

        let proxy = Proxy::in_front_of(server.addr()).await;
        let redlock = cold(builder(proxy.addr()));
        eventually(&format!("{without} is missed"), async || {
            hand_on(&redlock, &server).await;
            match *without {
                "+ping" => {
                    proxy.hold_requests();
                    let _ = redlock.lock("b").try_once().await;
                    proxy.release_held();
                }
                "+mget" => {
                    let names = (0..64).map(|name| name.to_string());
                    if let Ok(guards) = redlock.lock_all(names).try_once().await {
                        guards.release().await.unwrap();
                    }
                }
                "+client|kill" => {
                    // Only a connection that finished its handshake is killed later.
                    until_all_vote(&redlock).await;
                    proxy.reset();
                }
                _ => {}
            }
            denied(&server).await > 0
        })
        .await;
        server.wipe().await;
    }
}

#[tokio::test]
async fn what_is_not_allowed_is_said_in_the_servers_words() {
    let server = Server::start().await;
    set_user(
        &server,
        &["redquorum", "on", ">password", "~other:*", "+@all"],
    )
    .await;
    let refused = redlock(&server).lock("a").try_once().await.unwrap_err();
    let LockError::NoQuorum { report, .. } = &refused else {
        panic!("{refused}");
    };
    let fault = report.first_fault().unwrap();
    assert_matches!(fault, Fault::Rejected { .. });
    assert_contains!(fault, "NOPERM");
}

/// Asserts that a feature works with the first line and this one, and not if this one lacks a word.
async fn assert_needs_just(line: usize, works: impl AsyncFn(&Server) -> bool) {
    let server = Server::start().await;
    let line = documented(line);
    for without in line[1..].iter().map(Some).chain([None]) {
        let mut rules = line.clone();
        rules.retain(|word| Some(word) != without);
        set_user(&server, &["redquorum", "reset"]).await;
        set_user(&server, &documented(0)).await;
        set_user(&server, &rules).await;
        assert_eq!(works(&server).await, without.is_none(), "{without:?}");
        server.wipe().await;
    }
}

#[tokio::test]
async fn each_word_of_the_third_line_is_needed_for_fenced_locks_and_they_are_enough() {
    assert_needs_just(2, async |server| {
        let redlock = redlock(server);
        let mut served = 0;
        for _ in 0..2 {
            if let Ok(lock) = redlock.lock("a").fenced().try_once().await {
                served += 1;
                lock.release().await.unwrap();
            }
        }
        assert_ne!(served, 1, "it is served only once");
        served == 2
    })
    .await;
}

/// Takes two shares of a lock beside an expired one, extends one, looks who has them, and releases
/// them.
async fn share(server: &Server) -> bool {
    let redlock = redlock(server);
    let take = async || redlock.lock("a").shared().try_once().await;
    let Ok(_other) = take().await else {
        return false;
    };
    let expired = "00000000000a0000000000008000800000000000000a";
    server.run(&format!("ZADD lock:a 1 {expired}")).await;
    let Ok(share) = take().await else {
        return false;
    };
    let is_extended = share.extend(20 * SECOND).await.is_ok();
    let is_seen = matches!(redlock.inspect("a").await, Inspection::Held(_));
    share.release().await.is_ok() && is_extended && is_seen
}

#[tokio::test]
async fn each_word_of_the_fourth_line_is_needed_for_shared_locks_and_they_are_enough() {
    assert_needs_just(3, share).await;
}

#[tokio::test]
async fn s16_without_info_there_are_plain_locks_and_no_fenced_ones() {
    let server = Server::start().await;
    set_user(&server, &documented(0)).await;
    let allowed = &documented(2)[1..];
    set_user(&server, &[&["redquorum", "-info"], allowed].concat()).await;
    let redlock = redlock(&server);
    let plain = redlock.lock("a").try_once().await.unwrap();
    plain.release().await.unwrap();
    let refused = redlock.lock("a").fenced().try_once().await.unwrap_err();
    let LockError::NoQuorum { report, .. } = &refused else {
        panic!("{refused}");
    };
    let fault = report.first_fault().unwrap();
    assert_eq!(fault, &Fault::NoGeneration);
    assert_contains!(fault, "+info");
    assert_eq!(server.keys().await, Vec::<Vec<u8>>::new());
}

#[tokio::test]
async fn s13_the_second_line_is_what_exempts_a_master_that_syncs_always() {
    let server = Server::start_with(DURABLE).await;
    server.mark_data("lock:").await;
    set_user(&server, &documented(0)).await;
    for exempt in [false, true] {
        let url = format!("redis://redquorum:password@{}", server.addr());
        let redlock = cold(long_quarantine([url]).key_prefix("lock:"));
        let locked = redlock.lock("a").try_once().await;
        assert_eq!(locked.is_ok(), exempt, "{locked:?}");
        // Redis 6 can't be asked what it allows.
        let version = server.info("server", "redis_version").await;
        let must_try = !exempt && version.unwrap().starts_with("6.");
        assert_eq!(denied(&server).await > 0, must_try);
        set_user(&server, &documented(1)).await;
        server.run("ACL LOG RESET").await;
    }
}

#[tokio::test]
async fn the_documented_lines_work_in_the_configuration_of_a_cluster_node() {
    let mut args = vec!["--cluster-enabled", "yes", "--user"];
    args.extend(documented(0));
    args.extend(&documented(4)[1..]);
    let server = Shards::start_with(1, 0, &args).await.nodes.remove(0);
    let url = format!("redis://redquorum:password@{}", server.addr());
    let redlock = connect(support::builder().cluster([url], 3).key_prefix("lock:")).await;
    let version = server.info("server", "redis_version").await;
    if version.unwrap().starts_with("6.") {
        // There a health check can only try the commands of other features.
        server.run("ACL LOG RESET").await;
    }
    redlock.lock("a").await.unwrap().release().await.unwrap();
    assert_eq!(denied(&server).await, 0);
}

/// The first release documented this ACL line, which lacks `+pttl`.
#[tokio::test]
async fn s10_a_lock_is_extended_and_never_shortened_without_the_permission_pttl() {
    let fleet = Fleet::start(1).await;
    let line = "SETUSER redquorum on >password ~lock:* -@all +client|id +client|kill +client|tracking \
        +client|caching +info +ping +set +get +del +pexpire +eval +evalsha +script|load";
    let url = fleet[0].url();
    inspect::ask::<()>(&url, redis::cmd("ACL").arg(Vec::from_iter(line.split(' ')))).await;
    let builder = support::builder().masters([url.replace("://", "://redquorum:password@")]);
    let builder = builder.key_prefix("lock:");
    let redlock = client::connect(builder.clone()).await;
    let lock = redlock.lock("a").ttl(60 * MINUTE).await.unwrap();
    let left = async || Duration::from_millis(fleet[0].ask("PTTL lock:a").await);
    fleet[0].run("EXPIRE lock:a 600").await;
    lock.extend(30 * MINUTE).await.unwrap();
    assert!(left().await > 20 * MINUTE);
    let extended = lock.extend(600 * MINUTE).await;
    let version = inspect::info(&url, "server", "redis_version")
        .await
        .unwrap();
    let is_old = version.starts_with("6.");
    if is_old {
        assert!(extended.unwrap_err().to_string().contains("+pttl"));
        fleet[0].run("ACL SETUSER redquorum +pttl").await;
        lock.extend(600 * MINUTE).await.unwrap();
        fleet[0].run("ACL SETUSER redquorum -pttl").await;
    } else {
        extended.unwrap();
    }
    assert_eq!(lock.extend(20 * MINUTE).await.is_err(), is_old);
    assert!(left().await > 500 * MINUTE);
    lock.release().await.unwrap();

    // A minimum hold covers a longer extension, but not its margin.
    for has_margin in [false, true] {
        let builder = builder.clone().survive_failover(has_margin);
        let request = client::connect(builder).await.lock(has_margin.to_string());
        let request = request.ttl(60 * MINUTE).min_hold(600 * MINUTE);
        let lock = request.auto_extend().await.unwrap();
        let extended = lock.extend(120 * MINUTE).await;
        assert_eq!(extended.is_err(), is_old && has_margin);
    }
}

/// Allows the manual's lines with these numbers, and returns a client under them.
async fn restricted(server: &Server, lines: &[usize]) -> Redlock {
    for line in lines {
        set_user(server, &documented(*line)).await;
    }
    let url = format!("redis://redquorum:password@{}", server.addr());
    // With the quarantine, a client also stores stamps and reads the configuration.
    let builder = Redlock::builder().masters([url]).key_prefix("lock:");
    // Without `CONFIG GET`, a client can't see that a server with a renamed `DEL` is set up safely.
    let builder = builder.accept_risk(redquorum::Risk::Expiry);
    patient(builder).wait(LIMIT).connect().await.unwrap()
}

/// Releases locks singly and in a batch, and leaves one to expire.
async fn use_plain_locks(redlock: &Redlock, server: &Server) {
    for count in [1, 2, 64] {
        let names = (0..count).map(|name| name.to_string());
        let guards = redlock.lock_all(names).await.unwrap();
        guards.release().await.unwrap();
    }
    let request = redlock.lock("expires").ttl(Duration::from_millis(500));
    let _left = request.await.unwrap();
    eventually("it expires", async || {
        server.get("lock:expires").await.is_none()
    })
    .await;
}

async fn assert_nothing_was_denied(server: &Server, case: &str) {
    let denials: Vec<redis::Value> = server.ask("ACL LOG").await;
    // On Redis 6, a client can only try what it may do.
    let version = server.info("server", "redis_version").await;
    assert!(
        denials.is_empty() || version.unwrap().starts_with("6."),
        "{case}: {denials:?}"
    );
}

#[tokio::test]
async fn plain_locks_add_nothing_to_the_acl_log_under_the_first_line() {
    let server = Server::start_with(DURABLE).await;
    let redlock = restricted(&server, &[0]).await;
    use_plain_locks(&redlock, &server).await;
    assert_nothing_was_denied(&server, "").await;
}

#[tokio::test]
async fn a_master_on_which_locks_can_t_be_extended_is_unhealthy() {
    for command in ["eval", "pexpire", "del"] {
        let server = Server::start().await;
        server.run(&format!("ACL SETUSER default -{command}")).await;
        let redlock = cold(server.builder());
        until_unhealthy(&redlock, &[&format!("+{command}")]).await;
    }
}
