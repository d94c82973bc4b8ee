use std::iter;

/// A set of masters, by their number in the configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct MasterSet(u64);

impl MasterSet {
    /// The largest number of masters that a set can hold.
    pub(crate) const CAPACITY: usize = u64::BITS as usize;

    /// The set without masters.
    pub(crate) const EMPTY: MasterSet = MasterSet(0);

    /// The masters numbered `0..count`.
    ///
    /// # Panics
    ///
    /// If `count` exceeds [`MasterSet::CAPACITY`].
    pub(crate) const fn first(count: usize) -> Self {
        assert!(count <= Self::CAPACITY, "there are not so many masters");
        match count {
            0 => MasterSet(0),
            _ => MasterSet(u64::MAX >> (Self::CAPACITY - count)),
        }
    }

    /// The set of just this master.
    ///
    /// # Panics
    ///
    /// If the number is not below [`MasterSet::CAPACITY`].
    pub(crate) fn only(master: usize) -> Self {
        let mut set = Self::EMPTY;
        set.insert(master);
        set
    }

    /// Those of the first `count` masters that pass the test.
    pub(crate) fn of(count: usize, is_wanted: impl Fn(usize) -> bool) -> Self {
        let bits = (0..count).map(|master| u64::from(is_wanted(master)) << master);
        MasterSet(bits.sum())
    }

    /// Adds a master. Returns whether the master was new to the set.
    ///
    /// # Panics
    ///
    /// If the number is not below [`MasterSet::CAPACITY`].
    pub(crate) fn insert(&mut self, master: usize) -> bool {
        assert!(master < Self::CAPACITY, "there is no master {master}");
        let before = self.0;
        self.0 |= 1 << master;
        self.0 != before
    }

    /// Whether a master is in the set.
    pub(crate) const fn contains(self, master: usize) -> bool {
        master < Self::CAPACITY && self.0 & (1 << master) != 0
    }

    /// The masters that are in either set.
    pub(crate) const fn union(self, other: MasterSet) -> MasterSet {
        MasterSet(self.0 | other.0)
    }

    /// The masters that are in both sets.
    pub(crate) const fn intersection(self, other: MasterSet) -> MasterSet {
        MasterSet(self.0 & other.0)
    }

    /// The masters of this set that are not in the other.
    pub(crate) const fn without(self, other: MasterSet) -> MasterSet {
        MasterSet(self.0 & !other.0)
    }

    /// The numbers of the masters in the set.
    pub(crate) fn iter(mut self) -> impl Iterator<Item = usize> {
        iter::from_fn(move || {
            let first = self.0.trailing_zeros() as usize;
            // Clears the lowest bit.
            self.0 &= self.0.checked_sub(1)?;
            Some(first)
        })
    }

    /// How many masters are in the set.
    pub(crate) const fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    /// Whether the set has no masters.
    pub(crate) const fn is_empty(self) -> bool {
        self.0 == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bounded, so that an iterator without an end fails here, before the laws hang on it.
    #[test]
    fn each_master_is_listed_once_in_ascending_order() {
        let masters = [1, 2, 5, 63];
        let set = MasterSet::of(MasterSet::CAPACITY, |master| masters.contains(&master));
        assert_eq!(set.iter().take(5).collect::<Vec<_>>(), masters);
    }
}
