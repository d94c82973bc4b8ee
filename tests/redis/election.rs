//! Elections: five candidates that are each a process, and a leader whose runtime is blocked.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use redquorum::{Leadership, LossReason};
use rustix::process::Signal;
use tokio::sync::oneshot;

use crate::support::fleet::Fleet;
use crate::support::process::{self, Process};
use crate::support::proxy::{Flow, Proxy};
use crate::support::runtime::current_thread;
use crate::support::wait::{LIMIT, finished, until_some};
use crate::support::{self, client};

/// Nothing has to succeed within it: a leader that loses its lease campaigns again.
const TTL: Duration = Duration::from_secs(1);

/// Campaigns until it resigns. Answers each line with its term, or with 0 if it does not lead.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "a child process of other tests"]
async fn candidate() {
    let Some(urls) = process::argument::<Vec<String>>() else {
        return;
    };
    let redlock = client::connect(support::builder().masters(urls)).await;
    let election = redlock.election("leader").ttl(TTL);
    let office: Arc<Mutex<Option<Leadership>>> = Arc::default();
    let won = office.clone();
    tokio::spawn(async move {
        loop {
            let leadership = election.campaign().await.unwrap();
            let lost = leadership.lost();
            *won.lock().unwrap() = Some(leadership);
            if lost.await == LossReason::Released {
                break;
            }
            won.lock().unwrap().take();
        }
    });
    for request in process::requests::<String>() {
        let resigning = office.lock().unwrap().take_if(|_| request == "resign");
        if let Some(leadership) = resigning {
            leadership.resign().await.unwrap();
        }
        let office = office.lock().unwrap();
        let valid = office.as_ref().filter(|leadership| leadership.is_valid());
        process::answer(&valid.map_or(0, Leadership::term));
    }
}

struct Candidate {
    process: Process,
    proxies: Vec<Proxy>,
}

impl Candidate {
    /// Asks for its term. Once a leader has been seen, no earlier one may claim to lead.
    async fn ask(&mut self, request: &str, latest: &mut u64) -> bool {
        self.process.tell(&request).await;
        let term: u64 = self.process.answer().await;
        assert!(
            term == 0 || term >= *latest,
            "two leaders: {term} and {latest}"
        );
        *latest = term.max(*latest);
        term != 0
    }
}

/// Waits until one of the candidates leads, and takes it out.
async fn elected(candidates: &mut Vec<Candidate>, latest: &mut u64) -> Candidate {
    let found = until_some(LIMIT, async || {
        for (index, candidate) in candidates.iter_mut().enumerate() {
            if candidate.ask("term", latest).await {
                return Some(index);
            }
        }
        None
    });
    let index = found.await.expect("a leader");
    let leader = candidates.remove(index);
    for other in candidates {
        other.ask("term", latest).await;
    }
    leader
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_successor_follows_a_leader_that_resigns_or_is_stopped_cut_off_or_killed() {
    let fleet = Fleet::start(3).await;
    let mut candidates = Vec::new();
    for _ in 0..5 {
        let proxies = fleet.proxies().await;
        let urls: Vec<_> = proxies.iter().map(Proxy::url).collect();
        let process = Process::test("election::candidate", &urls);
        candidates.push(Candidate { process, proxies });
    }
    let mut latest = 0;
    let mut leader = elected(&mut candidates, &mut latest).await;
    for fault in ["stop", "resign", "cut off", "kill"] {
        let before = latest;
        match fault {
            "stop" => leader.process.signal(Signal::STOP),
            "resign" => _ = leader.ask("resign", &mut latest).await,
            "cut off" => leader
                .proxies
                .iter()
                .for_each(|proxy| proxy.both(Flow::BlackHole)),
            _ => leader.process.signal(Signal::KILL),
        }
        let successor = elected(&mut candidates, &mut latest).await;
        assert!(latest > before);
        if fault != "kill" {
            leader.process.signal(Signal::CONT);
            leader.ask("term", &mut latest).await;
            candidates.push(leader);
        }
        leader = successor;
    }
}

#[tokio::test]
async fn s12_a_leader_whose_runtime_is_blocked_is_replaced() {
    let fleet = Fleet::start(3).await;
    let election = async |label| {
        client::connect(fleet.builder().owner(label))
            .await
            .election("leader")
    };
    let ttl = Duration::from_secs(2);
    let blocked = election("[::1]:80").await.ttl(ttl).heartbeat(ttl / 2);
    let candidate = election("node-2:8080").await;
    let (elected, is_elected) = oneshot::channel();
    let (unblock, is_unblocked) = std::sync::mpsc::channel();
    let leader = std::thread::spawn(move || {
        current_thread().block_on(async {
            let leadership = blocked.campaign().await.unwrap();
            elected.send(()).unwrap();
            is_unblocked.recv().unwrap();
            leadership.beat();
            leadership.loss()
        })
    });
    finished(is_elected).await.unwrap();
    let _successor = finished(candidate.campaign()).await.unwrap();
    let label = candidate.leader().await.unwrap().owner;
    assert_eq!(label.as_deref(), Some("node-2:8080"));
    unblock.send(()).unwrap();
    assert_eq!(leader.join().unwrap(), Some(LossReason::MissedHeartbeat));
}
