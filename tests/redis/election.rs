//! Five candidates, each a process.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use redquorum::{Leadership, LossReason};
use rustix::process::Signal;

use crate::support::fleet::Fleet;
use crate::support::process::{self, Process};
use crate::support::proxy::{Flow, Proxy};
use crate::support::wait::{LIMIT, until_some};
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
