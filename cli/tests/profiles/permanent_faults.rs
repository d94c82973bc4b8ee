//! Which faults end a wait, and which are waited out.

use std::time::Duration;

use redquorum::{LockError, Redlock, Wait};
use tokio::time::sleep;

use crate::support::fleet::Fleet;
use crate::support::sentinels::{GROUP, watching};
use crate::support::server::Server;
use crate::support::shards::Shards;
use crate::support::wait::{eventually, finished};
use crate::support::{self, client};

fn urls_of(user: &str, fleet: &Fleet) -> Vec<String> {
    let login = format!("//{user}:password@");
    fleet
        .urls()
        .iter()
        .map(|url| url.replace("//", &login))
        .collect()
}

pub(super) async fn refusal(redlock: &Redlock) -> LockError {
    let request = redlock.lock("a").fenced().wait(Wait::Forever);
    finished(request).await.unwrap_err()
}

#[tokio::test]
async fn a_master_that_is_down_does_not_hide_that_the_others_lack_a_permission() {
    let mut fleet = Fleet::start(3).await;
    for master in 0..3 {
        fleet[master]
            .run("ACL SETUSER app on >password ~* +@all -hincrby")
            .await;
    }
    let redlock = client::cold(support::builder().masters(urls_of("app", &fleet)));
    assert!(refusal(&redlock).await.is_permanent());
    fleet[0].kill();
    let error = refusal(&redlock).await;
    assert!(error.is_permanent() && !error.is_busy(), "{error}");
}

#[tokio::test]
async fn a_refused_login_is_retried_and_one_master_without_a_permission_is_outvoted() {
    let fleet = Fleet::start(3).await;
    fleet[0]
        .run("ACL SETUSER app on >password ~* +@all -hincrby")
        .await;
    let redlock = client::cold(support::builder().masters(urls_of("app", &fleet)));
    let campaign = tokio::spawn(async move { redlock.election("a").campaign().await });
    sleep(Duration::from_secs(1)).await;
    for master in 1..3 {
        eventually("a login was refused", async || {
            let refusals: Vec<redis::Value> = fleet[master].ask("ACL LOG").await;
            !refusals.is_empty()
        })
        .await;
        fleet[master]
            .run("ACL SETUSER app on >password ~* +@all")
            .await;
    }
    drop(finished(campaign).await.unwrap().unwrap());
}

#[tokio::test]
async fn a_refusal_while_connecting_ends_the_wait_with_its_remedy() {
    let server = Server::start().await;
    let shards = Shards::start(1, 0).await;
    let sentinel = watching(server.addr().port(), &[]).await;
    let mut urls = Vec::new();
    for (server, rule) in [
        (&server, "-select"),
        (&shards.nodes[0], "-cluster"),
        (&sentinel, "-sentinel"),
    ] {
        server
            .run(&format!("ACL SETUSER app on >password ~* +@all {rule}"))
            .await;
        urls.push(format!("redis://app:password@{}", server.addr()));
    }
    let builder = support::builder;
    for (builder, remedy) in [
        (builder().masters([format!("{}/1", urls[0])]), "+select"),
        (
            builder().masters([format!("{}/99", server.url())]),
            "a database",
        ),
        (builder().cluster([&urls[1]], 3), "+cluster|slots"),
        (builder().cluster([server.url()], 3), "`masters`"),
        (
            builder().sentinel(format!("redis://{GROUP}"), [&urls[2]]),
            "+sentinel|get-master-addr-by-name",
        ),
    ] {
        let error = refusal(&client::cold(builder)).await;
        assert!(
            error.is_permanent() && error.to_string().contains(remedy),
            "{error}"
        );
    }
}
