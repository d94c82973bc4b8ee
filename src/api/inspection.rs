//! Who has a lock.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::runtime::Handle;

use crate::coordinator::Coordinator;
use crate::core::{Quorum, Ttl};
use crate::master::Share;

/// What the masters say of a lock; see [`Redlock::inspect`](crate::Redlock::inspect).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Inspection {
    /// Nobody has it.
    Free,
    /// This owner has it, or these owners share it.
    Held(Vec<Holder>),
    /// No quorum of masters agrees: it is being taken or released just now, or masters have no vote (see
    /// [`Redlock::masters`](crate::Redlock::masters)).
    Unclear,
}

/// Somebody who has a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holder {
    /// The owner's label, if the owner has one; see [`Builder::owner`](crate::Builder::owner).
    pub owner: Option<String>,
    /// The value that the lock has on its masters; that of its [guard](crate::Guard::token).
    pub token: String,
    /// For how long a quorum of masters will have the lock at least, unless it is released.
    pub remaining: Duration,
}

impl Coordinator {
    /// What the masters say of the lock of each resource.
    pub(crate) async fn inspect(&self, resources: &[impl AsRef<[u8]>]) -> Vec<Inspection> {
        let masters = self.masters(&Handle::current());
        let ttl = Ttl::new(self.settings.ttl).expect("it was checked when this was built");
        let keys = resources.iter().map(|name| self.key(&name.as_ref().into()));
        let keys: Vec<_> = keys.collect();
        let limit = masters.time_limit();
        let mut replies = FuturesUnordered::new();
        for master in &masters.all {
            replies.push(master.inspect(&keys, ttl, limit));
        }
        let mut answers: Vec<Vec<Vec<Share>>> = Vec::new();
        while let Some(reply) = replies.next().await {
            let Ok(answer) = reply else { continue };
            let alike = answers.iter().filter(|other| agree(other, &answer)).count();
            answers.push(answer);
            // The others are too few to change the result.
            if self.settings.quorum.is_met_by(alike + 1) {
                break;
            }
        }
        let of_lock = |number: usize| answers.iter().filter_map(move |answer| answer.get(number));
        let locks = 0..keys.len();
        locks
            .map(|lock| judge(self.settings.quorum, &of_lock(lock).collect::<Vec<_>>()))
            .collect()
    }
}

/// Whether two masters name the same holders of each lock.
fn agree(one: &[Vec<Share>], other: &[Vec<Share>]) -> bool {
    fn tokens(shares: &[Share]) -> BTreeSet<&str> {
        shares.iter().map(|share| &*share.token).collect()
    }
    one.iter()
        .zip(other)
        .all(|(one, other)| tokens(one) == tokens(other))
}

/// What the holders come to that each master knows.
fn judge(quorum: Quorum, masters: &[&Vec<Share>]) -> Inspection {
    let free = masters.iter().filter(|shares| shares.is_empty()).count();
    if quorum.is_met_by(free) {
        return Inspection::Free;
    }
    let shares: Vec<&Share> = masters.iter().copied().flatten().collect();
    let mut holders: Vec<Holder> = Vec::new();
    for share in &shares {
        if holders.iter().any(|holder| holder.token == share.token) {
            continue;
        }
        let same = shares.iter().filter(|other| other.token == share.token);
        let mut remaining: Vec<Duration> = same.map(|share| share.remaining).collect();
        remaining.sort_unstable();
        if let Some(shortest) = remaining.len().checked_sub(quorum.needed()) {
            holders.push(Holder {
                owner: share
                    .token
                    .rsplit_once(':')
                    .map(|(owner, _)| owner.to_owned()),
                token: share.token.clone(),
                remaining: remaining[shortest],
            });
        }
    }
    match holders.is_empty() {
        true => Inspection::Unclear,
        false => Inspection::Held(holders),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn share(token: &str, seconds: u64) -> Share {
        Share {
            token: token.into(),
            remaining: Duration::from_secs(seconds),
        }
    }

    fn found(masters: &[Vec<Share>]) -> Inspection {
        judge(
            Quorum::majority(5).unwrap(),
            &masters.iter().collect::<Vec<_>>(),
        )
    }

    fn held(token: &str, owner: Option<&str>, seconds: u64) -> Holder {
        Holder {
            owner: owner.map(str::to_owned),
            token: token.into(),
            remaining: Duration::from_secs(seconds),
        }
    }

    #[test]
    fn only_what_a_quorum_says_counts() {
        let (a, b) = (
            |seconds| vec![share("x:a", seconds)],
            || vec![share("b", 9)],
        );
        assert_eq!(
            found(&[vec![], vec![], vec![], a(1), a(1)]),
            Inspection::Free
        );
        assert_eq!(
            found(&[vec![], vec![], a(1), a(1), b()]),
            Inspection::Unclear
        );
        assert_eq!(found(&[a(1), a(1)]), Inspection::Unclear);
        assert_eq!(found(&[]), Inspection::Unclear);
        let holder = held("x:a", Some("x"), 3);
        assert_eq!(
            found(&[a(1), a(4), a(3), a(5), b()]),
            Inspection::Held(vec![holder])
        );
    }

    #[test]
    fn all_who_share_a_lock_are_named() {
        let both = || vec![share("a", 1), share("b", 2)];
        let only = || vec![share("b", 3)];
        let found = found(&[both(), both(), both(), only(), vec![share("c", 1)]]);
        assert_eq!(
            found,
            Inspection::Held(vec![held("a", None, 1), held("b", None, 2)])
        );
    }
}
