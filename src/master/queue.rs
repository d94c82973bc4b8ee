//! The request to join a lock's queue on a master, and its reply.

use std::num::NonZeroI64;
use std::time::Duration;

use crate::format::token::ClientName;

/// A request to join a queue. A process that is already in the queue keeps its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Join {
    pub(crate) client_name: ClientName,
    /// How long the process's first waiter has waited, which determines its position.
    pub(crate) waited_millis: u32,
    /// The process has a fair request, so it takes that position even if it was woken.
    pub(crate) keeps_order: bool,
}

/// The sorted-set score of the first process in a queue. The score changes whenever that process
/// joins again, and is negative once the process has been woken.
pub(crate) type Score = NonZeroI64;

/// A master's reply to a [`Join`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Advice {
    /// The lock is available, and no other process is ahead.
    Free,
    /// These permits are free for this process.
    Permits(FreePermits),
    /// Sleep until woken, or for this long.
    Sleep(Duration),
    /// Like `Sleep`, for a process that is not first in the queue.
    SleepBehind { millis: u32 },
    /// The holder of the lock, or of this permit, will wake nobody, because the holder uses another
    /// library or version, or has died.
    NoWakeUp { sleep_millis: u32, permit: u16 },
    /// Another process is first, with this score, and must act next.
    Behind(Score),
}

/// The numbers of the free permits that a master offers to a waiter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FreePermits {
    numbers: [u16; Self::CAPACITY],
    length: u8,
}

impl FreePermits {
    /// The most permits in one reply. Every lease stores a reply for each master, so replies must
    /// stay small.
    pub(crate) const CAPACITY: usize = 8;

    pub(crate) fn numbers(&self) -> &[u16] {
        &self.numbers[..self.length.into()]
    }
}

impl Advice {
    /// Whether another process is first in the queue.
    pub(crate) fn is_behind(self) -> bool {
        matches!(self, Self::Behind(_) | Self::SleepBehind { .. })
    }

    /// Reads a reply of `join.lua` or `permit/join.lua`.
    pub(super) fn parse(reply: &[i64]) -> Option<Self> {
        Some(match *reply {
            [0] => Self::Free,
            [millis] => Self::Sleep(Duration::from_millis(millis.try_into().ok()?)),
            [0, ref numbers @ ..] => {
                let mut free = FreePermits::default();
                for (slot, number) in free.numbers.iter_mut().zip(numbers) {
                    *slot = (*number).try_into().ok()?;
                    free.length += 1;
                }
                Self::Permits(free)
            }
            [1, millis, permit] => Self::NoWakeUp {
                sleep_millis: millis.try_into().ok()?,
                permit: permit.try_into().ok()?,
            },
            [2, millis, score] => match Score::new(score) {
                Some(score) => Self::Behind(score),
                None => Self::parse(&[millis])?,
            },
            [3, millis] => Self::SleepBehind {
                millis: millis.try_into().ok()?,
            },
            _ => return None,
        })
    }
}
