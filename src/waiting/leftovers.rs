//! Keeps a [`fail_if_busy`](crate::Request::fail_if_busy) request from taking the key of a failed
//! attempt for a holder.
//!
//! A master may execute a `SET` whose reply never arrives. Usually the release gets there before the
//! next attempt (S7), but not if the release was lost or rejected and awaits its retry. If every
//! requester then gave up, nobody would do the work.
//!
//! So after a fault, a request believes a refusal only if reads before and after that refusal show
//! none of its own tokens. Those reads can miss a silent master, so such a request gives way to
//! rivals' tokens only if one of its keys has a holder on a quorum. A request without a fault may give
//! way to a rival's leftover, because that rival goes on.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use tokio::time::timeout;

use super::progress::WaitProgress;
use super::verdict::{Doubt, Evidence, Verdict, judge, report_as_away};
use crate::coordinator::Masters;
use crate::core::{MasterSet, fnv1a};
use crate::error::LockError;
use crate::master::Fault;
use crate::master::read::{Content, Query};
use crate::round::claim::Claim;
use crate::round::read::Reading;

/// How many of its latest tokens a request remembers: those of a quarter of an hour of retries.
const REMEMBERED_TOKENS: usize = 16_384;

/// The keys and tokens that one request has sent.
#[derive(Default)]
pub(super) struct SentTokens {
    keys: BTreeSet<Arc<[u8]>>,
    token_hashes: VecDeque<u64>,
    /// How many of the tokens belong to the latest try.
    sent_in_try: usize,
    doubt: Doubt,
    /// Whether a key of the request may have stayed on a master. No read clears this.
    has_had_fault: bool,
}

impl SentTokens {
    /// Begins the next try, after this verdict on the last one.
    fn begin_try(&mut self, verdict: Verdict) {
        self.sent_in_try = 0;
        if verdict == Verdict::Away {
            self.doubt = Doubt::Unchecked;
            self.has_had_fault = true;
        }
    }

    fn record_fault(&mut self) {
        self.has_had_fault = true;
        self.record_doubt();
    }

    fn record_sent(&mut self, claim: &Claim) {
        if self.token_hashes.len() == REMEMBERED_TOKENS {
            self.token_hashes.pop_front();
        }
        self.token_hashes.push_back(hash(claim.token().as_str()));
        self.sent_in_try += 1;
        self.keys.insert(claim.key.clone());
    }

    /// A fault that lasts, such as one dead master, does not undo a check. The request would
    /// otherwise never believe a refusal.
    fn record_doubt(&mut self) {
        if self.doubt == Doubt::None {
            self.doubt = Doubt::Unchecked;
        }
    }
}

impl WaitProgress {
    /// Records an attempt that has just been sent.
    pub(crate) fn record_sent(&self, claim: &Claim) {
        if self.limits.fails_if_busy() {
            self.with_sent_tokens(|sent| sent.record_sent(claim));
        }
    }

    /// Records that a `fail_if_busy` request must not simply believe its next refusal.
    pub(super) fn record_doubt(&self) {
        if self.limits.fails_if_busy() {
            self.with_sent_tokens(SentTokens::record_doubt);
        }
    }

    /// Records that a master may have a key of a `fail_if_busy` request, but has not said so.
    pub(super) fn record_fault(&self) {
        if self.limits.fails_if_busy() {
            self.with_sent_tokens(SentTokens::record_fault);
        }
    }

    /// Records that the request starts again, after this verdict.
    pub(super) fn record_restart(&self, verdict: Verdict) {
        if self.limits.fails_if_busy() {
            self.with_sent_tokens(|sent| sent.begin_try(verdict));
        }
    }
}

fn hash(token: &str) -> u64 {
    fnv1a(token.as_bytes())
}

/// Returns the last verdict on a failed try. The request must have released all its locks.
pub(super) async fn verdict(refused: &mut LockError, progress: &WaitProgress) -> Verdict {
    let patience = progress.limits.patience;
    let doubt = progress.with_sent_tokens(|sent| sent.doubt);
    let faults = match judge(refused, Evidence::GivingUp(doubt), patience) {
        Verdict::Ask(_) => find_own_tokens(progress).await,
        verdict => return verdict,
    };
    progress.with_sent_tokens(|sent| sent.doubt = Doubt::Checked);
    let evidence = if faults.is_empty() {
        Evidence::NoOwnToken(doubt)
    } else {
        Evidence::MayBeOwnToken
    };
    let verdict = judge(refused, evidence, patience);
    if verdict == Verdict::Away {
        report_as_away(refused, faults);
    }
    verdict
}

/// Reads all keys of the request, and returns the masters that have one of its tokens. Without a
/// quorum of answers, it also returns the masters that have not answered. After a fault, a rival's
/// token counts like its own, unless some key has a holder.
async fn find_own_tokens(progress: &WaitProgress) -> Vec<(usize, Fault)> {
    let masters = &progress.masters();
    let keys = progress.with_sent_tokens(|sent| Vec::from_iter(sent.keys.clone()));
    let after = progress.round_timeout(masters, masters.settings.ttl);
    let (own, of_earlier_tries) = progress.with_sent_tokens(|sent| {
        let newest_first = || sent.token_hashes.iter().rev().copied();
        let earlier = newest_first().skip(sent.sent_in_try);
        (newest_first().collect(), earlier.collect())
    });
    let mut reading = read(masters, &keys, progress).await;
    // A read does not queue behind lock commands, so it may have overtaken the releases of the latest
    // try. Those have been sent by now, so a second read shows what has really stayed.
    if !masters_with(&own, &reading).is_empty()
        && masters_with(&of_earlier_tries, &reading).is_empty()
    {
        reading = read(masters, &keys, progress).await;
    }
    let answered = reading.masters_with_only(|_| true);
    let has_had_fault = progress.with_sent_tokens(|sent| sent.has_had_fault);
    let with_token = if has_had_fault && !has_holder(&reading) {
        answered.without(reading.masters_with_only(|content| content.shares().is_empty()))
    } else {
        masters_with(&own, &reading)
    };
    let mut faults = Vec::from_iter(with_token.iter().map(|master| (master, Fault::Leftover)));
    // An ACL may forbid reads for good. The refusal then has to stand without them.
    let forbidden = reading.faults.iter();
    let forbidden = forbidden.filter(|(_, fault)| fault.is_permanent()).count();
    if !masters
        .settings
        .quorum
        .is_met_by(answered.len() + forbidden)
    {
        for master in masters.every().without(answered).iter() {
            let known = masters.all[master].outage();
            faults.push((master, known.unwrap_or(Fault::TimedOut { after })));
        }
    }
    faults
}

async fn read<'a>(
    masters: &'a Masters,
    keys: &'a [Arc<[u8]>],
    progress: &WaitProgress,
) -> Reading<'a> {
    let query = Query {
        keys,
        all_members: true,
        voting_on: None,
        timeout: progress.round_timeout(masters, masters.settings.ttl),
    };
    let mut reading = Reading::new(masters, masters.every(), query);
    let _ = timeout(query.timeout, reading.decide(|_| false)).await;
    reading
}

/// Whether a quorum shows the same token at one of the keys.
fn has_holder(reading: &Reading<'_>) -> bool {
    reading.views().any(|view| view.holders().next().is_some())
}

/// The masters that have shown one of these tokens.
fn masters_with(token_hashes: &BTreeSet<u64>, reading: &Reading<'_>) -> MasterSet {
    let is_clean = |content: &Content| {
        let mut shares = content.shares().iter();
        !shares.any(|share| token_hashes.contains(&hash(&share.token)))
    };
    let answered = reading.masters_with_only(|_| true);
    answered.without(reading.masters_with_only(is_clean))
}
