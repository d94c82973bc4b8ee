//! A holder that reserves time: it gets any that the TTL allows, without delay, and never beyond
//! its limits (S12).

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use redquorum::LeaseHandle;
use redquorum_test_support::rng::Rng;
use tokio::time::sleep;

use super::Worker;
use super::heartbeat::Heartbeat;
use crate::engine::clock::{TICK, ms, now};
use crate::engine::network::Set;
use crate::workload::setting::Planted;

/// On prompt masters: an extension that is under way and the holder's own, each with a script that
/// was flushed.
const LONGEST_DELAY: Duration = ms(250);

/// When a holder calls `reserve`, and for how much.
pub(super) struct Reservations {
    ttl: Duration,
    /// Each with the pause before it.
    wanted: Vec<(Duration, Duration)>,
}

/// What ends the extensions of a lock.
#[derive(Clone, Copy, Default)]
pub(super) struct Limits<'a> {
    pub(super) max_hold: Option<Duration>,
    pub(super) heartbeat: Option<&'a Heartbeat>,
}

impl Reservations {
    pub(super) fn any(ttl: Duration, dice: &mut Rng) -> Self {
        let count = *dice.pick(&[0, 0, 0, 2, 8]);
        let reservation = |_| {
            let pause = ms(10) + dice.up_to((ttl / 2).min(ms(1000)));
            (pause, ttl / 2 + dice.up_to(ttl * 11 / 20))
        };
        let wanted = (0..count).map(reservation).collect();
        Self { ttl, wanted }
    }

    /// One early reservation, for which the first lease is long enough.
    pub(super) fn within_first_lease(ttl: Duration) -> Self {
        let wanted = vec![(ms(1), ttl / 2)];
        Self { ttl, wanted }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }
}

impl Worker {
    /// Call it at the grant.
    pub(super) async fn reserve(
        &self,
        Reservations { ttl, wanted }: Reservations,
        lease: &LeaseHandle,
        limits: Limits<'_>,
    ) -> Infallible {
        let granted = now();
        let token = lease.token();
        let longest = ttl - ttl / 100 - ms(2);
        let extensions_end = || {
            let max_hold = limits.max_hold.map(|max_hold| granted + max_hold);
            let beat = limits.heartbeat.map(Heartbeat::due);
            max_hold.into_iter().chain(beat).min()
        };
        for (pause, wanted) in wanted {
            sleep(pause).await;
            let asked = now();
            let before = lease.remaining();
            let is_allowed = extensions_end().is_none_or(|end| asked < end);
            let reserved = match self.world.setting.planted {
                Planted::EnsureForReserve => lease.ensure(wanted),
                Planted::UnreservedWrite if before >= wanted => Ok(()),
                _ => lease.reserve(wanted).await,
            };
            if reserved.is_ok() && self.world.setting.planted != Planted::EnsureForReserve {
                self.world.reservations.borrow_mut().made(token, wanted);
            }
            self.look();
            let left = lease.remaining();
            let took = now() - asked;
            self.tell(format_args!("reserved for {token}: {reserved:?}"));
            let needs_round = before < wanted && wanted <= longest && is_allowed;
            let breaks = |what| {
                self.breaks(format_args!(
                    "{token} asked for {wanted:?} with {before:?} left, has {left:?} after {took:?}, and {what}"
                ));
            };
            let was_extended = now() + left + TICK >= asked + longest;
            match reserved {
                Ok(()) if left < wanted => breaks("was told that this is enough"),
                Ok(()) if needs_round => self.world.saw("a holder reserved more time"),
                Ok(()) => {}
                Err(_) if left >= wanted => breaks("was refused what it has"),
                Err(_) if !is_allowed => self.world.saw("a limit refused a reservation"),
                Err(_) if needs_round && lease.loss().is_none() && !was_extended => {
                    breaks("was refused without an extension")
                }
                Err(_) => {}
            }
            if !left.is_zero() && extensions_end().is_some_and(|end| now() + left > end + longest) {
                breaks("was extended beyond its limit (S12)");
            }
            let since = (asked + before).saturating_sub(longest);
            let is_late = if needs_round {
                took > LONGEST_DELAY
                    && extensions_end().is_none_or(|end| asked + LONGEST_DELAY < end)
                    && limits.heartbeat.is_none_or(|beat| beat.gap.is_none())
                    && self.has_peace(lease, ttl, since, asked + LONGEST_DELAY)
            } else {
                !took.is_zero()
            };
            if is_late {
                breaks("had to wait");
            }
        }
        pending().await
    }

    /// Whether the client ran, and all masters were prompt for the library's thread and had its
    /// lock.
    fn has_peace(&self, lease: &LeaseHandle, ttl: Duration, from: Duration, to: Duration) -> bool {
        let view = self.world.view(self.client, ttl).over(Set::Library);
        let key = String::from_utf8_lossy(lease.resource());
        self.world.resumed_at[self.client].get() < from
            && self.world.masters.iter().all(|master| {
                view.is_prompt(master, from, to)
                    && master.holds(&key, lease.token(), from + ms(50), to)
            })
    }
}
