//! Tickets between processes.

use redquorum::LockError;

use super::process::{self, Process};
use super::{MINUTE, builder};
use crate::support;
use crate::support::fleet::Fleet;
use crate::support::shards::Shards;

/// Resumes each ticket and answers with the fencing token. It keeps the guard until it reads an empty line.
#[tokio::test]
#[ignore = "a child process of other tests"]
async fn resumer() {
    let Some(urls) = process::masters() else {
        return;
    };
    let redlock = builder(urls).ttl(MINUTE).wait(MINUTE).build().unwrap();
    let mut requests = process::requests();
    while let Some(ticket) = requests.next() {
        let resumed = redlock.resume(&ticket.parse().unwrap()).await;
        match &resumed {
            Ok(guard) => process::answer(guard.lease().fencing_token().unwrap()),
            Err(LockError::TicketGone { .. }) => process::answer("gone"),
            Err(error) => process::answer(error),
        }
        requests.next();
    }
}

async fn ten_processes_resume_each_ticket(tickets: usize) {
    let mut fleet = Fleet::start(5).await;
    fleet[2].kill();
    let web = builder(fleet.urls()).build().unwrap();
    let mut resumers = [(); 10].map(|()| Process::start("handover::resumer", &fleet.urls()));
    for _ in 0..tickets {
        let guard = web.lock("export").fenced().await.unwrap();
        let fence = guard.fencing_token().to_string();
        let ticket = guard.detach(MINUTE).await.unwrap().to_string();
        for resumer in &mut resumers {
            resumer.send(&ticket).await;
        }
        let mut answers = Vec::new();
        for resumer in &mut resumers {
            answers.push(resumer.receive().await);
        }
        answers.retain(|answer| answer != "gone");
        assert_eq!(answers, [fence]);
        for resumer in &mut resumers {
            resumer.send("").await;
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
