//! Sorted sets with scores that are whole numbers: the queues for locks, the shares of them, and
//! the ledger.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeInclusive};
use std::rc::Rc;

/// What a member takes in a skip list, beside its name.
const MEMBER_OVERHEAD: usize = 105;

/// Clones share their members, because each read and each entry of a key's history is a clone.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SortedSet {
    bytes: usize,
    scores: Rc<BTreeMap<Rc<[u8]>, i64>>,
}

impl SortedSet {
    /// Adds a member, or gives it another score; says whether it is new.
    pub(crate) fn add(&mut self, member: &[u8], score: i64) -> bool {
        let scores = Rc::make_mut(&mut self.scores);
        let is_new = scores.insert(member.into(), score).is_none();
        if is_new {
            self.bytes += member.len() + MEMBER_OVERHEAD;
        }
        is_new
    }

    pub(crate) fn remove(&mut self, member: &[u8]) -> bool {
        let is_there = self.scores.contains_key(member);
        if is_there {
            Rc::make_mut(&mut self.scores).remove(member);
            self.bytes -= member.len() + MEMBER_OVERHEAD;
        }
        is_there
    }

    /// Removes those with such a score; says how many.
    pub(crate) fn remove_all(&mut self, scores: &RangeInclusive<i64>) -> i64 {
        let before = self.scores.clone();
        let within = before.iter().filter(|(_, score)| scores.contains(score));
        within
            .map(|(member, _)| i64::from(self.remove(member)))
            .sum()
    }

    pub(crate) fn score(&self, member: &[u8]) -> Option<i64> {
        self.scores.get(member).copied()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.scores.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.scores.len()
    }

    /// The memory that the members take.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The members with their scores, the lowest first.
    pub(crate) fn in_order(&self) -> Vec<(&[u8], i64)> {
        let mut all = Vec::from_iter(self.by_name(Bound::Unbounded));
        all.sort_by_key(|(_, score)| *score);
        all
    }

    /// The members from this name on, with their scores.
    pub(crate) fn by_name(
        &self,
        start: Bound<&[u8]>,
    ) -> impl Iterator<Item = (&[u8], i64)> + use<'_> {
        let members = self.scores.range::<[u8], _>((start, Bound::Unbounded));
        members.map(|(name, score)| (&**name, *score))
    }
}
