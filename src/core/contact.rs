//! Whether one sentinel's reply confirms a primary (S23).
//!
//! Say a client lists only sentinel A, and a partition cuts off A, the primary and that client. B
//! and C promote a replica, and A still names the old primary. But A knows that it has lost contact
//! with B, C and that replica, so its reply does not count.
//!
//! The reply of a listed sentinel that refuses to name its peers always counts.

/// How many of its known peers and replicas a sentinel is in contact with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Contact {
    /// How many sentinels this sentinel knows, including itself. A sentinel remembers removed
    /// sentinels until `SENTINEL RESET`.
    pub(crate) sentinels: usize,
    /// How many sentinels this sentinel is in contact with, including itself.
    pub(crate) heard: usize,
    /// Whether the sentinel is in contact with every known replica, and none of them has become a
    /// primary.
    pub(crate) hears_all_replicas: bool,
}

impl Contact {
    /// Whether the sentinel would have heard of a failover, from the other sentinels or through the
    /// promoted replica.
    ///
    /// Three sentinels in contact count as a majority, because the other sentinels that they
    /// remember may be gone for good. In a group of six or more, this assumption can be wrong.
    pub(crate) const fn is_informed(self) -> bool {
        self.has_majority() || self.heard >= 3 || self.hears_all_replicas
    }

    /// Whether the sentinel has met its group, given its `quorum` for a failover. A sentinel that
    /// knows fewer sentinels than that may monitor a primary of its own, and would never hear of the
    /// group's. As in [`is_informed`](Self::is_informed), three sentinels are always enough.
    pub(crate) const fn has_met_group(self, quorum: usize) -> bool {
        self.sentinels >= quorum || self.sentinels >= 3
    }

    /// Whether the sentinels that this sentinel is in contact with can elect a leader for a
    /// failover.
    pub(crate) const fn has_majority(self) -> bool {
        2 * self.heard > self.sentinels
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s23_of_up_to_five_sentinels_at_most_one_side_of_a_partition_is_informed() {
        for sentinels in 2..=5 {
            for heard in 1..sentinels {
                let side = |heard| Contact {
                    sentinels,
                    heard,
                    hears_all_replicas: false,
                };
                let sides = [heard, sentinels - heard].map(|heard| side(heard).is_informed());
                assert_eq!(sides, [2 * heard > sentinels, 2 * heard < sentinels]);
            }
        }
    }

    #[test]
    fn s23_two_other_sentinels_or_all_replicas_make_up_for_a_majority() {
        let is_informed = |heard, hears_all_replicas| {
            let contact = Contact {
                sentinels: 7,
                heard,
                hears_all_replicas,
            };
            assert!(!contact.has_majority());
            contact.is_informed()
        };
        assert!(is_informed(3, false) && is_informed(1, true));
        assert!(!is_informed(2, false));
    }
}
