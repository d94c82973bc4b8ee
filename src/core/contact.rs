//! Whether one sentinel's word confirms a primary (S23).
//!
//! Say a client lists only sentinel A, and a partition cuts off A, the primary and that client. B and C promote a replica, and A
//! goes on naming the old primary. But A knows that it no longer hears B, C or that replica, and so its answer does not count.

/// How many of the servers that a sentinel knows it has heard from lately.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Contact {
    /// The sentinels that it knows, with itself. It remembers those that are gone until `SENTINEL RESET`.
    pub sentinels: usize,
    /// Those of them that it hears, with itself.
    pub heard: usize,
    /// Whether it hears every replica that it knows.
    pub hears_all_replicas: bool,
}

impl Contact {
    /// Whether it would have heard of a failover. That takes a majority of the sentinels and a replica, and each of them passes
    /// the news on.
    pub const fn is_informed(self) -> bool {
        2 * self.heard >= self.sentinels || self.hears_all_replicas
    }

    /// Whether the sentinels that it hears can elect a leader for a failover.
    pub const fn has_majority(self) -> bool {
        2 * self.heard > self.sentinels
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s23_a_sentinel_is_informed_unless_the_others_can_fail_over_without_it() {
        for sentinels in 1..=9 {
            for heard in 1..=sentinels {
                let contact = |heard, hears_all_replicas| Contact {
                    sentinels,
                    heard,
                    hears_all_replicas,
                };
                let others = contact(sentinels - heard, false);
                assert_ne!(contact(heard, false).is_informed(), others.has_majority());
                assert!(contact(heard, true).is_informed());
            }
        }
    }
}
