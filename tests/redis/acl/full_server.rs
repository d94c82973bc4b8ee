//! A server with `noeviction` fills up while a lock is held. The holder still records what it has
//! done, and needs only the documented line for that.

use redquorum::{HoldError, LockError, Outcome, Redlock};

use super::{denied, documented, redlock, set_user};
use crate::support::client;
use crate::support::kind::DAY;
use crate::support::proxy::{Flow, Proxy};
use crate::support::server::Server;
use crate::support::time::SECOND;
use crate::support::wait::{LONG_TTL, eventually};

async fn start() -> (Server, Redlock) {
    let server = Server::start().await;
    set_user(&server, &documented(0)).await;
    let redlock = redlock(&server);
    (server, redlock)
}

async fn fill(server: &Server) {
    server.run("CONFIG SET maxmemory 1").await;
}

async fn empty(server: &Server) {
    server.run("CONFIG SET maxmemory 0").await;
}

async fn run_again(redlock: &Redlock) -> Result<Outcome<()>, HoldError> {
    let job = redlock.lock("job").once("a", DAY);
    job.run(async |_| Ok(())).await
}

#[tokio::test]
async fn s25_a_success_is_recorded_although_the_server_has_filled_up_during_the_run() {
    let (server, redlock) = start().await;
    let job = redlock.lock("job").once("a", DAY).until_success();
    let outcome = job.run(async |_| {
        fill(&server).await;
        assert_contains!(redlock.lock("new").try_once().await.unwrap_err(), "OOM");
        Ok::<_, HoldError>(())
    });
    assert_eq!(outcome.await.unwrap(), Outcome::Ran(()));
    empty(&server).await;
    assert_eq!(run_again(&redlock).await.unwrap(), Outcome::AlreadyRan);
    assert_eq!(denied(&server).await, 0);
}

#[tokio::test]
async fn s25_a_pending_marker_is_committed_although_the_server_has_filled_up_just_before() {
    let (server, redlock) = start().await;
    let proxy = Proxy::in_front_of(server.addr()).await;
    let builder = super::builder(proxy.addr()).master_timeout(LONG_TTL);
    let first = client::cold(builder.ttl(LONG_TTL));
    first.lock("warm").await.unwrap().release().await.unwrap();
    let marker = "lock:{job}:once:a:run";
    // Each reply takes long enough to stop the command that follows it.
    proxy.replies(Flow::Delay(SECOND));
    let filling = async {
        eventually("it is pending", async || server.get(marker).await.is_some()).await;
        proxy.hold_requests();
        fill(&server).await;
        proxy.replies(Flow::Pass);
        proxy.release_held();
    };
    let (outcome, ()) = tokio::join!(run_again(&first), filling);
    assert_eq!(outcome.unwrap(), Outcome::Ran(()));
    assert!(server.get(marker).await.unwrap().ends_with(b"-kept"));
    empty(&server).await;
    assert_eq!(run_again(&redlock).await.unwrap(), Outcome::AlreadyRan);
}

#[tokio::test]
async fn a_full_server_starts_a_minimum_hold_and_makes_a_ticket() {
    let (server, redlock) = start().await;
    let kept = redlock.lock("kept").min_hold(DAY).await.unwrap();
    let handed_over = redlock.lock("handed over").await.unwrap();
    fill(&server).await;
    kept.release().await.unwrap();
    let ticket = handed_over.detach(DAY).await.unwrap();
    empty(&server).await;
    assert!(server.get("lock:kept").await.unwrap().ends_with(b"-kept"));
    let refused = redlock.lock("kept").try_once().await;
    assert_matches!(refused, Err(LockError::Taken { .. }));
    drop(redlock.resume(&ticket).await.unwrap());
    assert_eq!(denied(&server).await, 0);
}

#[tokio::test]
async fn s21_a_success_is_reported_as_unrecorded_if_other_data_has_the_key_of_its_marker() {
    for write in [
        "SET lock:{job}:once:a:run a",
        "RPUSH lock:{job}:once:a:run a",
    ] {
        let (server, redlock) = start().await;
        let request = redlock.lock("job").ttl(2 * SECOND);
        let job = request.finish_on_loss().once("a", DAY).until_success();
        let outcome = job.run(async |_| {
            server.run(write).await;
            fill(&server).await;
            Ok::<_, HoldError>(())
        });
        assert_matches!(outcome.await, Err(HoldError::Unrecorded { .. }));
        assert_eq!(server.ask::<i64>("PTTL lock:{job}:once:a:run").await, -1);
    }
}
