//! Jobs that run once: orders that reach several processes while masters fail, and their markers.

use std::time::Duration;

use redquorum::{HoldError, Outcome, Redlock, Wait};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::connection::first_locks::one_is_slow;
use crate::support::fleet::Fleet;
use crate::support::kind::{DAY, PERIOD};
use crate::support::process::{self, Process};
use crate::support::rng::{random, random_share};
use crate::support::server::DURABLE;
use crate::support::shards::Shards;
use crate::support::wait::{LIMIT, LONG_TTL, eventually};
use crate::support::{self, client};

const BATCH: usize = 20;

/// Returns whether the order was charged here. For odd orders only success counts.
async fn charge(redlock: Redlock, order: usize) -> bool {
    let request = redlock.lock(format!("order:{order}")).wait(LIMIT);
    let mut once = request.once("charge", DAY);
    if order % 2 == 1 {
        once = once.until_success();
    }
    let outcome = once.run(async |_| {
        sleep(Duration::from_millis(random() % 5)).await;
        Ok::<_, HoldError>(())
    });
    outcome.await.unwrap() == Outcome::Ran(())
}

/// Its first line says whether the quarantine is on. For each further one it tries a batch, and
/// answers with the orders that it charged.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "a child process of other tests"]
async fn shop() {
    let Some(urls) = process::argument::<Vec<String>>() else {
        return;
    };
    let mut requests = process::requests::<String>();
    let quarantine = requests.next().unwrap().parse().unwrap();
    // Masters may be down already.
    let builder = support::builder().masters(urls);
    let redlock = client::cold(builder.restart_quarantine(quarantine));
    for batch in requests {
        let first = BATCH * batch.parse::<usize>().unwrap();
        let orders = (first..first + BATCH).map(|order| {
            let charging = charge(redlock.clone(), order);
            async move { charging.await.then(|| order.to_string()) }
        });
        let charged = JoinSet::from_iter(orders).join_all().await;
        process::answer(&Vec::from_iter(charged.into_iter().flatten()).join(" "));
    }
}

/// Two masters at a time are stopped. With `restarts` they may be killed instead.
async fn fail_at_random(fleet: &mut Fleet, restarts: bool, faults: &mut usize) {
    let observer = client::connect(fleet.builder().restart_quarantine(restarts)).await;
    loop {
        client::until_all_vote(&observer).await;
        let first = random() as usize % 5;
        let victims = [first, (first + 1 + random() as usize % 4) % 5];
        let victims = victims.map(|master| (master, restarts && random_share() < 0.25));
        for (master, is_killed) in victims {
            fleet[master].fail(is_killed);
            *faults += 1;
        }
        sleep(Duration::from_millis(100 + random() % 900)).await;
        for (master, _) in victims {
            fleet[master].recover().await;
        }
    }
}

/// Two processes get each order at the same time, and the third this many batches later.
async fn three_processes(mut fleet: Fleet, orders: usize, lag: usize, restarts: bool) {
    let mut shops = [(); 3].map(|()| Process::test("once::shop", &fleet.urls()));
    let batches = orders / BATCH;
    let mut charges = vec![0; orders];
    let mut faults = 0;
    let selling = async {
        for shop in &mut shops {
            shop.tell(&restarts.to_string()).await;
        }
        for step in 0..batches + lag {
            let due = [step, step, step.wrapping_sub(lag)].into_iter();
            let mut due: Vec<_> = due
                .zip(&mut shops)
                .filter(|(batch, _)| *batch < batches)
                .collect();
            for (batch, shop) in &mut due {
                shop.tell(&batch.to_string()).await;
            }
            for (_, shop) in due {
                for order in shop.answer::<String>().await.split_whitespace() {
                    charges[order.parse::<usize>().unwrap()] += 1;
                }
            }
            sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::select! {
        () = selling => {}
        () = fail_at_random(&mut fleet, restarts, &mut faults) => {}
    }
    let wrong = charges.iter().enumerate().filter(|(_, count)| **count != 1);
    assert_eq!(
        Vec::from_iter(wrong),
        [],
        "orders, and how often they were charged"
    );
    assert!(faults > 0);
    println!("{orders} orders, {faults} faults");
}

#[tokio::test]
async fn each_order_is_charged_once() {
    three_processes(Fleet::start(5).await, 400, 2, false).await;
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_each_of_ten_thousand_orders_is_charged_once() {
    let fleet = Fleet::start_with(5, &["--appendonly", "yes"]).await;
    three_processes(fleet, 10_000, 100, true).await;
}

/// Each restart erases markers, so the third copy of an order must arrive before more masters have
/// restarted.
#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_prompt_duplicates_are_refused_without_persistence() {
    three_processes(Fleet::start(5).await, 10_000, 2, true).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a child process of other tests"]
async fn dying_shop() {
    let Some((urls, order)) = process::argument::<(Vec<String>, usize)>() else {
        return;
    };
    let redlock = client::cold(support::builder().masters(urls));
    let once = redlock.lock(format!("order:{order}")).once("charge", DAY);
    let outcome = once.run(async |_| -> Result<(), HoldError> { std::process::exit(7) });
    panic!("{:?}", outcome.await);
}

#[tokio::test]
async fn a_process_that_ends_in_the_first_line_of_its_run_leaves_a_committed_marker() {
    let fleet = Fleet::start(3).await;
    let redlock = fleet.client().await;
    for order in 0..10 {
        let mut shop = Process::test("once::dying_shop", &(fleet.urls(), order));
        assert_eq!(shop.wait().await.code(), Some(7));
        let once = redlock.lock(format!("order:{order}")).once("charge", DAY);
        let outcome = once.wait(Wait::No).run(async |_| Ok::<_, HoldError>(()));
        assert_eq!(outcome.await.unwrap(), Outcome::AlreadyRan);
    }
}

#[tokio::test]
async fn each_order_is_charged_once_in_a_cluster() {
    let shards = Shards::start(3, 0).await;
    let redlock = client::connect(support::builder().cluster(shards.urls(), 3)).await;
    for order in 0..4 {
        let [first, second] = [(); 2].map(|()| charge(redlock.clone(), order));
        let (first, second) = tokio::join!(first, second);
        assert!(first != second);
    }
}

/// The masters are durable only so that they begin without a quarantine. They restart empty.
#[tokio::test]
async fn a_run_restores_its_marker_after_all_masters_were_killed() {
    let mut fleet = Fleet::start_with(3, DURABLE).await;
    for master in fleet.iter() {
        master.mark_data("").await;
    }
    let builder = fleet.builder().restart_quarantine(true);
    let redlock = client::connect(builder.ttl(LONG_TTL / 2)).await;
    let outcome = redlock.lock("job").once("a", DAY).run(async |run| {
        let is_marked =
            async |fleet: &Fleet| fleet.get(run.marker()).await.iter().all(Option::is_some);
        fleet.until_held(&run).await;
        eventually("the marker is set", async || is_marked(&fleet).await).await;
        // The client must also have read the grants.
        client::until_all_vote(&redlock).await;
        fleet.iter_mut().for_each(|master| master.kill());
        for master in fleet.iter_mut() {
            std::fs::remove_dir_all(master.dir()).unwrap();
            std::fs::create_dir(master.dir()).unwrap();
            master.restart().await;
        }
        eventually("it is back", async || is_marked(&fleet).await).await;
        Ok::<_, HoldError>(())
    });
    assert_eq!(outcome.await.unwrap(), Outcome::Ran(()));
}

/// On a bare quorum, the restart of one master would let the period run again.
#[tokio::test]
async fn the_marker_of_a_period_reaches_a_master_that_was_still_connecting() {
    let fleet = Fleet::start(3).await;
    // A master that the verdict does not need has the short timeout, which this sets.
    let builder = support::builder().master_timeout(LIMIT);
    let (_slow, redlock) = one_is_slow(&fleet, builder).await;
    let job = redlock.lock("a").ttl(LONG_TTL).once_every(PERIOD);
    let run = job.run(async |run| Ok::<_, redquorum::HoldError>(run.marker().to_vec()));
    let redquorum::Outcome::Ran(marker) = run.await.unwrap() else {
        panic!("the run was skipped");
    };
    eventually("the third has it too", async || {
        fleet[2].get(&marker).await.is_some()
    })
    .await;
}
