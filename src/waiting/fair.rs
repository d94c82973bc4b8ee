//! A *fair* request is served in order of arrival across processes (P3). Three rules do that:
//!
//! 1. It joins the masters' queues before each attempt, with the time at which it was made
//!    (`waiter.rs`).
//! 2. While it waits, a release in its process calls no other process. The next task joins instead,
//!    which gives the process that task's place, and calls whoever is first then
//!    (`coordinator/local_queue.rs`).
//! 3. It sends no attempt out of turn, as at the end of its wait. This file refuses those.

use std::slice;

use tokio::time::{Instant, timeout};

use super::Contender;
use super::progress::WaitProgress;
use crate::core::Vote;
use crate::error::report::{MasterReport, RoundReport};
use crate::error::{LockError, as_text};
use crate::master::read::{Content, Query};
use crate::round::read::Reading;

/// Returns the refusal for a request that is behind others. A read shows whether a quorum can vote.
/// If not, returns `None`, and the request makes its attempt, whose error names the faults.
pub(super) async fn refuse_out_of_turn(
    contender: &impl Contender,
    progress: &WaitProgress,
) -> Option<LockError> {
    let target = contender.target();
    let masters = &target.masters;
    let began = Instant::now();
    let query = Query {
        keys: slice::from_ref(&target.key),
        all_members: false,
        voting_on: Some(target.terms.ttl()),
        timeout: progress.round_timeout(masters, target.terms.ttl().as_duration()),
    };
    let mut reading = Reading::new(masters, masters.every(), query);
    let _ = timeout(query.timeout, reading.until(Reading::has_quorum)).await;
    let free = reading.masters_with_only(|content| matches!(content, Content::Free));
    let taken = reading.masters_with_only(|_| true).without(free);
    // A master that has the key would have refused an attempt. The others were not asked to vote.
    let reports = (0..masters.all.len()).map(|master| MasterReport {
        address: masters.all[master].address().clone(),
        vote: if taken.contains(master) {
            Some(Vote::No)
        } else {
            free.contains(master).then_some(Vote::Absent)
        },
        latency: None,
        fault: None,
    });
    reading.has_quorum().then(|| LockError::Taken {
        resource: as_text(&target.resource),
        holder: None,
        needed: masters.settings.quorum.needed(),
        elapsed: began.elapsed(),
        report: RoundReport::new(reports.collect()),
    })
}
