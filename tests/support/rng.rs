//! Chance that follows from a seed, the same on every machine and for ever.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

/// A source of chance (splitmix64).
#[derive(Clone)]
pub struct Rng(u64);

impl Rng {
    pub fn of(seed: u64) -> Self {
        Self(seed)
    }

    /// Another source, for one of several that share this one.
    pub fn split(&mut self) -> Self {
        Self(self.number())
    }

    pub fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let number = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        number ^ (number >> 31)
    }

    /// Less than `bound`.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.number() % bound
    }

    pub fn index(&mut self, length: usize) -> usize {
        self.below(length as u64) as usize
    }

    pub fn pick<'a, T>(&mut self, all: &'a [T]) -> &'a T {
        &all[self.index(all.len())]
    }

    /// Whether something happens that does so in `percent` of all cases.
    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Whole milliseconds, from none to `most`.
    pub fn up_to(&mut self, most: Duration) -> Duration {
        Duration::from_millis(self.below(most.as_millis() as u64 + 1))
    }

    /// At least `from` milliseconds, and less than `to`.
    pub fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_micros(from * 1000 + self.below((to - from).max(1) * 1000))
    }

    /// One of the items, as often as their weights say.
    pub fn weighted<T: Copy>(&mut self, items: &[(T, usize)]) -> T {
        let mut rest = self.index(items.iter().map(|(_, weight)| weight).sum());
        for (item, weight) in items {
            match rest.checked_sub(*weight) {
                Some(less) => rest = less,
                None => return *item,
            }
        }
        unreachable!("less than the sum of the weights")
    }
}

/// A number that follows from no seed.
pub fn random() -> u64 {
    RandomState::new().hash_one(())
}

/// The same from 0 to 1.
pub fn random_share() -> f64 {
    random() as f64 / u64::MAX as f64
}
