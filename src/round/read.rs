//! Reads locks on the masters, and derives a verdict from the replies. Used by inspections,
//! listings, waiters and error reports.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::time::timeout;

use crate::coordinator::Masters;
use crate::core::{MasterSet, Quorum};
use crate::master::read::{Content, Query, ReadFuture};
use crate::master::{Fault, Master};

/// A master, and what it has at each key.
type Answer = (usize, Result<Vec<Content>, Fault>);

/// One query to several masters, and their answers so far. Dropping it changes nothing.
pub(crate) struct Reading<'a> {
    quorum: Quorum,
    keys: usize,
    short_timeout: Duration,
    pending: FuturesUnordered<BoxFuture<'a, Answer>>,
    answers: Vec<(usize, Vec<Content>)>,
    pub(crate) faults: Vec<(usize, Fault)>,
}

impl<'a> Reading<'a> {
    pub(crate) fn new(masters: &'a Masters, among: MasterSet, query: Query<'a>) -> Self {
        Self::start(masters, among, query, |master| master.read(query))
    }

    /// A reading that only says which keys are free; see [`Master::read_free`].
    pub(crate) fn of_free_keys(masters: &'a Masters, among: MasterSet, query: Query<'a>) -> Self {
        Self::start(masters, among, query, |master| master.read_free(query))
    }

    fn start(
        masters: &'a Masters,
        among: MasterSet,
        query: Query<'a>,
        ask: impl Fn(&'a dyn Master) -> ReadFuture<'a, Vec<Content>>,
    ) -> Self {
        let read = |master: usize| {
            ask(&*masters.all[master])
                .map(move |answer| (master, answer))
                .boxed()
        };
        Self {
            quorum: masters.settings.quorum,
            keys: query.keys.len(),
            short_timeout: masters.short_timeout(),
            pending: among.iter().map(read).collect(),
            answers: Vec::new(),
            faults: Vec::new(),
        }
    }

    /// Lowers the short timeout of [`decide`](Self::decide).
    pub(crate) fn limit_short_timeout(&mut self, most: Duration) {
        self.short_timeout = self.short_timeout.min(most);
    }

    /// Waits until there are enough answers, or all masters have answered or failed.
    pub(crate) async fn until(&mut self, is_enough: impl Fn(&Self) -> bool) {
        while let Some((master, answer)) = self.pending.next().await {
            match answer {
                Ok(contents) => self.answers.push((master, contents)),
                Err(fault) => self.faults.push((master, fault)),
            }
            if is_enough(self) {
                return;
            }
        }
    }

    /// Like [`until`](Self::until), but once a quorum has answered, the others get only the short
    /// timeout.
    pub(crate) async fn decide(&mut self, is_enough: impl Fn(&Self) -> bool + Sync) {
        self.until(|reading| reading.has_quorum() || is_enough(reading))
            .await;
        if !is_enough(self) {
            let _ = timeout(self.short_timeout, self.until(is_enough)).await;
        }
    }

    /// Whether a quorum has answered.
    pub(crate) fn has_quorum(&self) -> bool {
        self.quorum.is_met_by(self.answers.len())
    }

    /// The masters that have answered or failed.
    pub(crate) fn finished(&self) -> MasterSet {
        let mut masters = self.masters_with_only(|_| true);
        for (master, _) in &self.faults {
            masters.insert(*master);
        }
        masters
    }

    /// Whether each key has a verdict that the pending masters can't change.
    pub(crate) fn is_decided(&self) -> bool {
        self.views().all(|view| {
            let is_open = |copies: &Copies<'_>| {
                !copies.has_quorum(0) && copies.has_quorum(self.pending.len())
            };
            match view.verdict() {
                Verdict::Free | Verdict::Data => true,
                Verdict::Held => !view.tokens.iter().any(is_open),
                Verdict::Unclear => false,
            }
        })
    }

    /// What each master that answered has at one of the keys.
    pub(crate) fn contents(&self, key: usize) -> impl Iterator<Item = &Content> {
        self.answers.iter().map(move |(_, contents)| &contents[key])
    }

    /// The masters that have answered, and have such a content at every key.
    pub(crate) fn masters_with_only(&self, is_wanted: impl Fn(&Content) -> bool) -> MasterSet {
        let mut masters = MasterSet::EMPTY;
        for (master, contents) in &self.answers {
            if contents.iter().all(&is_wanted) {
                masters.insert(*master);
            }
        }
        masters
    }

    /// A summary of the answers for each key.
    pub(crate) fn views(&self) -> impl Iterator<Item = View<'_>> {
        (0..self.keys).map(|key| View::new(self.quorum, self.contents(key)))
    }
}

/// What the masters that answered have at one key.
pub(crate) struct View<'a> {
    quorum: Quorum,
    pub(crate) answers: usize,
    pub(crate) free: usize,
    pub(crate) data: usize,
    pub(crate) tokens: Vec<Copies<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Free,
    /// A quorum has the same token.
    Held,
    /// So many masters have an application's data there that no quorum is left.
    Data,
    Unclear,
}

/// One token, on all masters that have it.
pub(crate) struct Copies<'a> {
    quorum: Quorum,
    pub(crate) token: &'a str,
    pub(crate) is_shared: bool,
    /// The remaining TTL on each of those masters, in ascending order.
    times: Vec<Duration>,
}

impl<'a> View<'a> {
    fn new(quorum: Quorum, contents: impl Iterator<Item = &'a Content>) -> Self {
        let mut answers = 0;
        let mut free = 0;
        let mut data = 0;
        let mut tokens: BTreeMap<(&str, bool), Vec<Duration>> = BTreeMap::new();
        for content in contents {
            answers += 1;
            free += usize::from(matches!(content, Content::Free));
            data += usize::from(matches!(
                content,
                Content::Data | Content::NoExpiry | Content::Queue(_)
            ));
            let is_shared = matches!(content, Content::Shared(_));
            for share in content.shares() {
                tokens
                    .entry((&share.token, is_shared))
                    .or_default()
                    .push(share.remaining);
            }
        }
        let tokens = tokens.into_iter().map(|((token, is_shared), mut times)| {
            times.sort_unstable();
            Copies {
                quorum,
                token,
                is_shared,
                times,
            }
        });
        Self {
            quorum,
            answers,
            free,
            data,
            tokens: tokens.collect(),
        }
    }

    pub(crate) fn verdict(&self) -> Verdict {
        if self.quorum.is_met_by(self.free) {
            Verdict::Free
        } else if self.quorum.is_blocked_by(self.data) {
            Verdict::Data
        } else if self.holders().next().is_some() {
            Verdict::Held
        } else {
            Verdict::Unclear
        }
    }

    /// Whether so many masters have the key that the lock can't be acquired.
    pub(crate) fn is_blocked(&self) -> bool {
        self.quorum.is_blocked_by(self.answers - self.free)
    }

    /// The tokens that are on a quorum.
    pub(crate) fn holders(&self) -> impl Iterator<Item = &Copies<'a>> {
        self.tokens.iter().filter(|copies| copies.has_quorum(0))
    }
}

impl Copies<'_> {
    pub(crate) fn count(&self) -> usize {
        self.times.len()
    }

    /// Whether the token would be on a quorum if `others` more masters had it.
    pub(crate) fn has_quorum(&self, others: usize) -> bool {
        self.quorum.is_met_by(self.count() + others)
    }

    /// The time until the last copy expires.
    pub(crate) fn longest(&self) -> Duration {
        self.times[self.count() - 1]
    }

    /// How long a quorum still has the token. Without a quorum, the time until the first copy
    /// expires.
    pub(crate) fn remaining(&self) -> Duration {
        self.times[self.count().saturating_sub(self.quorum.needed())]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::master::read::Content::{Data, Exclusive, Free, Shared};
    use crate::master::read::Share;

    fn share(token: &str, seconds: u64) -> Share {
        Share {
            token: token.into(),
            remaining: Duration::from_secs(seconds),
            is_copy: false,
        }
    }

    fn judge(contents: &[Content]) -> (Verdict, Vec<(&str, u64)>) {
        let view = View::new(Quorum::majority(5).unwrap(), contents.iter());
        let holders = view
            .holders()
            .map(|copies| (copies.token, copies.remaining().as_secs()));
        (view.verdict(), holders.collect())
    }

    #[test]
    fn only_what_a_quorum_says_counts() {
        let a = |seconds| Exclusive(share("a", seconds));
        let b = || Exclusive(share("b", 9));
        assert_eq!(judge(&[Free, Free, Free, Data, a(1)]).0, Verdict::Free);
        assert_eq!(judge(&[Free, Free, a(1), a(1), b()]).0, Verdict::Unclear);
        assert_eq!(judge(&[Data, Data, a(1), a(1)]).0, Verdict::Unclear);
        assert_eq!(judge(&[]).0, Verdict::Unclear);
        assert_eq!(judge(&[Data, Data, Data]).0, Verdict::Data);
        assert_eq!(
            judge(&[a(1), a(4), a(3), a(5), b()]),
            (Verdict::Held, vec![("a", 3)])
        );
    }

    #[test]
    fn all_who_share_a_lock_are_named() {
        let both = || Shared(vec![share("a", 1), share("b", 2)]);
        let contents = [
            both(),
            both(),
            both(),
            Shared(vec![share("b", 3)]),
            Shared(vec![share("c", 1)]),
        ];
        assert_eq!(judge(&contents).1, [("a", 1), ("b", 2)]);
    }
}
