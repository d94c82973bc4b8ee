//! Tickets between processes.

use std::time::Duration;

use redquorum::{LockError, Redlock};

use crate::jobs::{MINUTE, PATIENCE, builder};
use crate::support;
use crate::support::fleet::Fleet;
use crate::support::process::{self, Process};
use crate::support::shards::Shards;

/// Resumes each ticket and answers with the fencing token. It keeps the guard until it reads an empty line.
#[tokio::test]
#[ignore = "a child process of other tests"]
async fn resumer() {
    let Some(urls) = process::argument() else {
        return;
    };
    let redlock = builder(urls).ttl(MINUTE).wait(MINUTE).build().unwrap();
    let mut requests = process::requests::<String>();
    while let Some(ticket) = requests.next() {
        let resumed = redlock.resume(&ticket.parse().unwrap()).await;
        match &resumed {
            Ok(guard) => process::answer(&guard.lease().fencing_token().unwrap().to_string()),
            Err(LockError::TicketGone { .. }) => process::answer(&"gone"),
            Err(error) => process::answer(&error.to_string()),
        }
        requests.next();
    }
}

async fn ten_processes_resume_each_ticket(tickets: usize) {
    let mut fleet = Fleet::start(5).await;
    fleet[2].kill();
    let web = builder(fleet.urls()).build().unwrap();
    let mut resumers = [(); 10].map(|()| Process::test("tickets::resumer", &fleet.urls()));
    for _ in 0..tickets {
        let guard = web.lock("export").fenced().await.unwrap();
        let fence = guard.fencing_token().to_string();
        let ticket = guard.detach(MINUTE).await.unwrap().to_string();
        for resumer in &mut resumers {
            resumer.tell(&ticket).await;
        }
        let mut answers = Vec::new();
        for resumer in &mut resumers {
            answers.push(resumer.answer::<String>().await);
        }
        answers.retain(|answer| answer != "gone");
        assert_eq!(answers, [fence]);
        for resumer in &mut resumers {
            resumer.tell(&"").await;
        }
    }
}

#[tokio::test]
async fn exactly_one_of_ten_processes_resumes_a_ticket() {
    ten_processes_resume_each_ticket(10).await;
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_exactly_one_of_ten_processes_resumes_each_of_200_tickets() {
    ten_processes_resume_each_ticket(200).await;
}

#[tokio::test]
async fn a_permit_is_handed_over_on_a_cluster_past_a_waiter() {
    let shards = Shards::start(3, 0).await;
    let [web, worker] = [(); 2].map(|()| {
        let builder = support::builder()
            .cluster(shards.urls(), 3)
            .key_prefix("lock:");
        builder.ttl(MINUTE).build().unwrap()
    });
    let permit = web.lock("gpu").one_of(1).await.unwrap();
    let waiter = tokio::spawn(web.lock("gpu").one_of(1).into_future());
    let ticket = permit.detach(MINUTE).await.unwrap();
    let guard = worker.resume(&ticket).await.unwrap();
    guard.extend(MINUTE).await.unwrap();
    assert!(!waiter.is_finished());
    guard.release().await.unwrap();
    assert!(waiter.await.unwrap().unwrap().is_valid());
}

const HOUR: Duration = Duration::from_secs(3600);

/// A client whose quarantine is one second.
fn with_quarantine(fleet: &Fleet) -> Redlock {
    let second = Duration::from_secs(1);
    let builder = support::pin_timeout(builder(fleet.urls())).restart_quarantine(true);
    builder
        .ttl(second)
        .max_ttl(second)
        .wait(PATIENCE)
        .build()
        .unwrap()
}

#[tokio::test]
async fn a_long_ticket_survives_a_restart_of_all_masters_with_snapshots() {
    let mut fleet = Fleet::start(3).await;
    let web = with_quarantine(&fleet);
    let guard = web.lock("export").auto_extend().await.unwrap();
    let ticket = guard.detach(HOUR).await.unwrap();
    for server in fleet.iter_mut() {
        server.run("SAVE").await;
        server.restart().await;
    }
    let worker = with_quarantine(&fleet);
    drop(worker.lock("other").await.unwrap());
    let request = worker.resume(&ticket).auto_extend().min_hold(HOUR);
    let _guard = request.await.unwrap();
    let mut long_keys = 0;
    for server in fleet.iter() {
        long_keys += usize::from(server.ask::<i64>("TTL export").await > 3000);
    }
    assert!(long_keys >= 2);
    let again = web.resume(&ticket).await;
    assert!(
        matches!(again, Err(LockError::TicketGone { .. })),
        "{again:?}"
    );
}

/// Masters 0 and 1 execute the resume. Only master 0 remembers it.
#[tokio::test]
async fn s26_an_old_snapshot_of_one_master_does_not_revive_a_used_ticket() {
    let mut fleet = Fleet::start(3).await;
    // A long master timeout lets the ticket reach all masters on a busy machine.
    let web = support::pin_timeout(builder(fleet.urls())).build().unwrap();
    let ticket = web
        .lock("export")
        .await
        .unwrap()
        .detach(HOUR)
        .await
        .unwrap();
    fleet[1].run("SAVE").await;
    let proxies = fleet.proxies().await;
    let mut urls = fleet.urls();
    urls[2] = proxies[2].url();
    proxies[2].refuse().await;
    let worker = builder(urls).build().unwrap();
    worker
        .resume(&ticket)
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
    fleet[1].restart().await;
    let copies = fleet.get("export").await;
    assert!(copies[1].is_some() && copies[1] == copies[2], "{copies:?}");

    let late = with_quarantine(&fleet);
    let again = late.resume(&ticket).await;
    assert!(
        matches!(again, Err(LockError::TicketGone { .. })),
        "{again:?}"
    );
    fleet.assert_free("export", PATIENCE).await;
}
