//! The request to join a lock's queue on a master, and the reply. `scripts/queue/rule.lua` has the
//! rule by which a master calls its waiters.

use std::time::Duration;

use crate::core::Ttl;
use crate::format::token::ClientName;

/// A request to join a queue. It replaces the process's earlier entry, if there is one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Join {
    pub(crate) client_name: ClientName,
    /// The time of arrival, in microseconds since the Unix epoch. It is odd for a reader.
    pub(crate) score: u64,
    /// The TTL of the lock. A master that could not vote on it refuses the join.
    pub(crate) ttl: Ttl,
    /// The size of the semaphore, or 0 for a lock.
    pub(crate) permits: u16,
    /// How many permits the process can use, up to [`FreeKeys::CAPACITY`]. 0 for a lock.
    pub(crate) wanted: u8,
    /// For how long the process leaves a permit to a later one that was called for it. 0 for a lock.
    pub(crate) patience_millis: u16,
}

/// A master's reply to a [`Join`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Advice {
    /// It is this process's turn. The reply counts as a call.
    Due(FreeKeys),
    /// The process must wait. Unless it is called, it should join again after this time.
    Wait { position: Position, millis: u32 },
}

/// Where a process stands that is not due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    /// It is first, and the holder's release will call it.
    First,
    Behind,
    /// It is first, but the holder will not call it: that holder uses another library, or has died.
    Unannounced,
    /// It is first, and due when the wait is over, because a minimum hold ends then.
    HoldEnds,
}

/// The numbers of the permits that are free for a waiter. A lock has the number 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FreeKeys {
    numbers: [u16; Self::CAPACITY],
    length: u8,
}

impl FreeKeys {
    /// The most permits in one reply. Every lease stores a reply for each master, so replies must
    /// stay small.
    pub(crate) const CAPACITY: usize = 8;

    /// The key for which the waiter is due. The others are spare.
    pub(crate) fn first(&self) -> u16 {
        self.numbers[0]
    }

    pub(crate) fn numbers(&self) -> &[u16] {
        &self.numbers[..self.length.into()]
    }
}

impl FromIterator<u16> for FreeKeys {
    fn from_iter<I: IntoIterator<Item = u16>>(numbers: I) -> Self {
        let mut free = Self::default();
        for (slot, number) in free.numbers.iter_mut().zip(numbers) {
            *slot = number;
            free.length += 1;
        }
        free
    }
}

impl Advice {
    pub(crate) fn wait(position: Position, time: Duration) -> Self {
        let millis = time.as_millis() as u32;
        Self::Wait { position, millis }
    }

    /// Whether another process is ahead.
    pub(crate) fn is_behind(self) -> bool {
        matches!(self, Self::Wait { position, .. } if position == Position::Behind)
    }

    pub(crate) fn is_unannounced(self) -> bool {
        matches!(self, Self::Wait { position, .. } if position == Position::Unannounced)
    }

    /// Reads a reply of `queue/join.lua`.
    pub(super) fn parse(reply: &[i64]) -> Option<Self> {
        let (position, millis) = match *reply {
            [0, ref numbers @ ..] => {
                let numbers = numbers.iter().map(|number| u16::try_from(*number).ok());
                return numbers.collect::<Option<_>>().map(Self::Due);
            }
            [1, millis] => (Position::First, millis),
            [2, millis] => (Position::Behind, millis),
            [3, millis] => (Position::Unannounced, millis),
            [4, millis] => (Position::HoldEnds, millis),
            _ => return None,
        };
        let time = Duration::from_millis(millis.try_into().ok()?);
        Some(Self::wait(position, time))
    }
}

/// Reads the kind of a message that says `hold<milliseconds>`.
pub(super) fn parse_hold(kind: &[u8]) -> Option<Duration> {
    let millis = str::from_utf8(kind).ok()?.strip_prefix("hold")?;
    millis.parse().ok().map(Duration::from_millis)
}
