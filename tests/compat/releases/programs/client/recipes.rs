//! The client's orders for jobs, several permits, labels, and probes of whether a lock is free.

use std::time::Duration;

use redquorum::{HoldError, HolderInfo, LockError, Once, Outcome, Permits, Redlock, Request, Wait};
use serde_json::{Value, json};

const YEAR: Duration = Duration::from_secs(366 * 24 * 60 * 60);

pub struct Recipes<'a> {
    redlock: &'a Redlock,
    resource: &'a str,
    permits: Option<Permits>,
}

enum Failure {
    Section,
    Hold(HoldError),
}

impl From<HoldError> for Failure {
    fn from(error: HoldError) -> Self {
        Self::Hold(error)
    }
}

impl<'a> Recipes<'a> {
    pub fn new(redlock: &'a Redlock, resource: &'a str) -> Self {
        Self {
            redlock,
            resource,
            permits: None,
        }
    }

    /// `None` if the order is not one of these.
    pub async fn answer(&mut self, order: &str) -> Option<Value> {
        let request = self.redlock.lock(self.resource);
        Some(match order.split(' ').collect::<Vec<_>>()[..] {
            ["once", name, mode, result] => run(request.once(name, YEAR), mode, result).await,
            ["every", days, mode, result] => {
                let period = Duration::from_secs(24 * 60 * 60) * days.parse().unwrap();
                run(request.once_every(period), mode, result).await
            }
            ["collect"] => json!(
                self.permits
                    .insert(request.some_of(2, 2).await.unwrap())
                    .numbers()
            ),
            ["release", "permits"] => json!(self.permits.take().unwrap().release().await.unwrap()),
            ["lead"] => {
                let election = self.redlock.election(self.resource);
                std::mem::forget(election.campaign().await.unwrap());
                json!(true)
            }
            ["owners"] => {
                let locks = self.redlock.list("").await.unwrap();
                let holders = locks.into_iter().flat_map(|lock| lock.holders);
                holders.map(|holder| json!(holder.owner)).collect()
            }
            ["markers"] => {
                let markers = self.redlock.markers(self.resource).await.unwrap();
                let holders = markers.into_iter().flat_map(|marker| marker.holders);
                let describe = |run: HolderInfo| json!([run.owner, run.run_result.map(|result| result.to_string())]);
                holders.map(describe).collect()
            }
            ["probe", kind] => probe(request.wait(Wait::No), kind).await,
            ["unlock"] => {
                let locks = self.redlock.list("").await.unwrap();
                json!(self.redlock.unlock(&locks[0]).await.unwrap())
            }
            _ => return None,
        })
    }
}

/// Answers whether the request is granted, and releases what it gets.
async fn probe(request: Request, kind: &str) -> Value {
    let granted = async {
        match kind {
            "lock" => _ = request.await?.release().await.unwrap(),
            "fence" => _ = request.fenced().await?.release().await.unwrap(),
            "share" => _ = request.shared().await?.release().await.unwrap(),
            "permit" => _ = request.one_of(2).await?.release().await.unwrap(),
            "permits" => _ = request.some_of(2, 2).await?.release().await.unwrap(),
            _ => panic!("no such kind: {kind}"),
        }
        Ok(())
    };
    match granted.await {
        Ok(()) => json!(true),
        Err(LockError::Taken { .. }) => json!(false),
        Err(error) => panic!("{error}"),
    }
}

/// Answers whether the section ran. `mode` is `from-start` or `until-success`, and `result` is `ok`
/// or `fail`.
async fn run(once: Once, mode: &str, result: &str) -> Value {
    let once = match mode {
        "from-start" => once,
        "until-success" => once.until_success(),
        _ => panic!("no such mode: {mode}"),
    };
    let section = async |_| {
        if result == "ok" {
            Ok(())
        } else {
            Err(Failure::Section)
        }
    };
    match once.run(section).await {
        Ok(Outcome::Ran(())) | Err(Failure::Section) => json!(true),
        Ok(Outcome::AlreadyRan) => json!(false),
        Err(Failure::Hold(error)) => panic!("{error}"),
    }
}
