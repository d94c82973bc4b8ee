//! Keeps a [`fail_if_busy`](crate::Request::fail_if_busy) request from taking the key of a failed
//! attempt for a holder.
//!
//! A master may execute a `SET` whose reply never arrives. Usually the release gets there before the
//! next attempt (S7), but not if the release was lost or rejected and awaits its retry. If every
//! requester then gave up, nobody would do the work.
//!
//! In a tie, each request's key is in the way of the others, although none has the lock.
//!
//! So a request that may have put a key on a master reads its keys before it gives up. It stops
//! reading as soon as a quorum shows a holder. Without a holder, it gives way only to a rival's token
//! that it has seen *after* its own keys were gone. That rival still has a key then, and so can't give
//! way to this request in turn. A request that can't be sure that its keys are gone, as after a fault,
//! gives way only to a holder.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::progress::WaitProgress;
use super::verdict::{Doubt, Evidence, Verdict, judge, refusers_as_leftovers, report_as_away};
use crate::coordinator::Masters;
use crate::core::{MasterSet, fnv1a};
use crate::error::LockError;
use crate::format::permits;
use crate::master::Fault;
use crate::master::read::{Content, Query};
use crate::round::claim::Claim;
use crate::round::read::{self, Reading, View};

/// How many of its latest tokens a request remembers: those of a quarter of an hour of retries.
const REMEMBERED_TOKENS: usize = 16_384;

/// The keys and tokens that one request has sent.
#[derive(Default)]
pub(super) struct SentTokens {
    keys: BTreeSet<Arc<[u8]>>,
    /// Those of the keys whose latest attempt lacked a quorum of grants.
    refused_keys: BTreeSet<Arc<[u8]>>,
    /// For each key, how many attempts of the latest try have not failed.
    standing_attempts: BTreeMap<Arc<[u8]>, usize>,
    /// The masters that may have granted such an attempt, until a read shows that its key is gone.
    grantors: MasterSet,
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
        self.standing_attempts.clear();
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
        self.refused_keys.remove(&claim.key);
        *self.standing_attempts.entry(claim.key.clone()).or_default() += 1;
    }

    fn record_refused(&mut self, claim: &mut Claim) {
        let key = claim.key.clone();
        let standing = self.standing_attempts.entry(key.clone()).or_default();
        *standing = standing.saturating_sub(1);
        let takes = claim.takes();
        takes.read();
        // With a quorum of grants, the cause was a later step, such as a reader's look at the queue.
        if takes
            .masters()
            .settings
            .quorum
            .is_met_by(takes.agreed().len())
        {
            return;
        }
        // A request for several permits may try one that it has already. No rival has refused that.
        if *standing == 0 {
            self.refused_keys.insert(key);
        }
        self.grantors = self.grantors.union(takes.may_have_agreed());
        self.has_had_fault |= !takes.awaited().is_empty();
        if self.doubt == Doubt::None && !self.grantors.is_empty() {
            self.doubt = Doubt::Granted;
        }
    }

    /// A fault that lasts, such as one dead master, does not undo a check. The request would
    /// otherwise never believe a refusal.
    fn record_doubt(&mut self) {
        if self.doubt != Doubt::Checked {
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

    /// Records an attempt that has failed, before its key is released.
    pub(super) fn record_refused(&self, claim: &mut Claim) {
        if self.limits.fails_if_busy() {
            self.with_sent_tokens(|sent| sent.record_refused(claim));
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
    let (evidence, mut faults) = match judge(refused, Evidence::GivingUp(doubt), patience) {
        Verdict::Ask(_) => Search::new(progress).find_evidence().await,
        verdict => return verdict,
    };
    progress.with_sent_tokens(|sent| sent.doubt = Doubt::Checked);
    let verdict = judge(refused, evidence, patience);
    if verdict == Verdict::Away {
        if faults.is_empty() {
            faults = refusers_as_leftovers(refused);
        }
        report_as_away(refused, faults);
    }
    verdict
}

/// Reads all keys of a request, to find out what has refused it.
struct Search<'a> {
    progress: &'a WaitProgress,
    masters: Arc<Masters>,
    timeout: Duration,
    doubt: Doubt,
    keys: Vec<Arc<[u8]>>,
    refused_keys: BTreeSet<Arc<[u8]>>,
    /// The hashes of the request's tokens, and of those among them that earlier tries have sent.
    own: BTreeSet<u64>,
    of_earlier_tries: BTreeSet<u64>,
}

impl<'a> Search<'a> {
    fn new(progress: &'a WaitProgress) -> Self {
        let masters = progress.masters();
        let timeout = progress.round_timeout(&masters, masters.settings.ttl);
        progress.with_sent_tokens(|sent| {
            let newest_first = || sent.token_hashes.iter().rev().copied();
            Self {
                progress,
                masters,
                timeout,
                doubt: sent.doubt,
                keys: Vec::from_iter(sent.keys.clone()),
                refused_keys: sent.refused_keys.clone(),
                own: newest_first().collect(),
                of_earlier_tries: newest_first().skip(sent.sent_in_try).collect(),
            }
        })
    }

    /// Returns what the keys show, and the faults of the masters that prevent a decision.
    async fn find_evidence(&self) -> (Evidence, Vec<(usize, Fault)>) {
        let mut reading = self.read().await;
        // A read does not queue behind lock commands, so it may have overtaken the releases of the
        // latest try. Those have been sent by now, so a second read shows what has really stayed.
        if !masters_with(&self.own, &reading).is_empty()
            && masters_with(&self.of_earlier_tries, &reading).is_empty()
        {
            reading = self.read().await;
        }
        if self.shows_holder(&reading) {
            return (Evidence::Holder, Vec::new());
        }
        let (had_grants, has_had_fault) = self.progress.with_sent_tokens(|sent| {
            let grantors = mem::take(&mut sent.grantors);
            sent.has_had_fault |= !grantors.without(answered(&reading)).is_empty();
            (!grantors.is_empty(), sent.has_had_fault)
        });
        let mut faults = self.faults(&reading, has_had_fault);
        // That read may have seen a rival's token on one master before this request's key had left
        // another. The rival could have seen the reverse.
        if faults.is_empty() && had_grants && self.doubt != Doubt::Unchecked {
            reading = self.read().await;
            faults = self.faults(&reading, has_had_fault);
        }
        let evidence = if !faults.is_empty() {
            Evidence::MayBeOwnToken
        } else if !self.forget_freed_keys(&reading) {
            Evidence::NoOwnToken(self.doubt)
        } else if self.doubt == Doubt::Checked && self.progress.elapsed() >= self.timeout {
            Evidence::OutOfTime
        } else {
            Evidence::RivalsHaveLeft
        };
        (evidence, faults)
    }

    async fn read(&self) -> Reading<'_> {
        let query = Query {
            keys: &self.keys,
            all_members: true,
            voting_on: None,
            timeout: self.timeout,
        };
        let mut reading = Reading::new(&self.masters, self.masters.every(), query);
        let deciding = reading.decide(|reading| self.shows_holder(reading));
        let _ = timeout(self.timeout, deciding).await;
        reading
    }

    /// What the masters have at the keys whose latest attempt was refused.
    fn refused<'r>(
        &self,
        reading: &'r Reading<'_>,
    ) -> impl Iterator<Item = (&Arc<[u8]>, View<'r>)> {
        let all = self.keys.iter().zip(reading.views());
        all.filter(|(key, _)| self.refused_keys.contains(*key))
    }

    /// Whether holders explain the refusal. One held lock does. Of a semaphore, each permit that was
    /// refused needs a holder, and after a fault each that the request has tried.
    fn shows_holder(&self, reading: &Reading<'_>) -> bool {
        let is_lock_held = |(key, view): (&Arc<[u8]>, View<'_>)| {
            permits::parse_key(key).is_none() && is_held(&view)
        };
        let are_permits_held = || {
            (self.doubt == Doubt::Granted || self.refused_keys.len() == self.keys.len())
                && !self.refused_keys.is_empty()
                && self.refused(reading).all(|(_, view)| is_held(&view))
        };
        (self.refused(reading).any(is_lock_held) || are_permits_held())
            && masters_with(&self.own, reading).is_empty()
    }

    /// The masters that have one of the request's tokens. After a fault, a rival's token counts like
    /// its own, unless the keys that were refused have holders. Without a quorum of answers, this also
    /// returns the masters that have not answered.
    fn faults(&self, reading: &Reading<'_>, has_had_fault: bool) -> Vec<(usize, Fault)> {
        let masters = &self.masters;
        let answered = answered(reading);
        let is_tied = |(_, view): (_, View<'_>)| !is_held(&view) && !view.tokens.is_empty();
        let lacks_holder = !reading.views().any(|view| is_held(&view))
            || self.refused(reading).any(is_tied) && !self.shows_holder(reading);
        let with_token = if has_had_fault && lacks_holder {
            answered.without(reading.masters_with_only(|content| content.shares().is_empty()))
        } else {
            masters_with(&self.own, reading)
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
                let late = Fault::TimedOut {
                    after: self.timeout,
                };
                faults.push((master, masters.all[master].outage().unwrap_or(late)));
            }
        }
        faults
    }

    /// Returns whether a key that was refused is free by now, so that another try may get it.
    fn forget_freed_keys(&self, reading: &Reading<'_>) -> bool {
        let is_free = |view: &View<'_>| reading.has_quorum() && view.free == view.answers;
        let freed = self.refused(reading).filter(|(_, view)| is_free(view));
        let freed = Vec::from_iter(freed.map(|(key, _)| key));
        self.progress.with_sent_tokens(|sent| {
            sent.refused_keys.retain(|key| !freed.contains(&key));
        });
        !freed.is_empty()
    }
}

/// Whether a quorum shows the same token, or an application's data rules a quorum out.
fn is_held(view: &View<'_>) -> bool {
    matches!(view.verdict(), read::Verdict::Held | read::Verdict::Data)
}

fn answered(reading: &Reading<'_>) -> MasterSet {
    reading.masters_with_only(|_| true)
}

/// The masters that have shown one of these tokens.
fn masters_with(token_hashes: &BTreeSet<u64>, reading: &Reading<'_>) -> MasterSet {
    let is_clean = |content: &Content| {
        let mut shares = content.shares().iter();
        !shares.any(|share| token_hashes.contains(&hash(&share.token)))
    };
    answered(reading).without(reading.masters_with_only(is_clean))
}
