//! A master as the keeper of locks' queues: the request to join one, and its reply.

use std::num::{NonZeroI64, NonZeroU32};
use std::time::Duration;

use crate::format::token::ClientName;

/// What decides whether a server keeps a lock's queue (`coordinator/queue_master.rs`).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct QueueServer {
    /// The same for all clients.
    pub(crate) id: u64,
    /// If a reply is overdue, for how long the server has answered nothing since.
    pub(crate) silence: Option<Duration>,
    pub(crate) round_trip: Duration,
    pub(crate) shortest_round_trip: Duration,
    pub(crate) reply_timeout: Duration,
    pub(crate) refuses_writes: bool,
    /// Other requests poll, as they do on in-memory masters.
    pub(crate) is_only_for_fair_requests: bool,
}

/// A request to join a queue. A process that is already in the queue keeps its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Join {
    pub(crate) client_name: ClientName,
    /// How long the process's first waiter has waited, which determines its position.
    pub(crate) waited_millis: u32,
    /// The waiter has missed a turn, so it takes that position even if the lock is free.
    pub(crate) has_missed_turn: bool,
    /// `Some` if the process has a fair request, and so takes that position even if it was woken.
    pub(crate) order: Option<FairOrder>,
}

/// What a master needs to keep fair requests in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FairOrder {
    /// A woken process that has not reacted within this time is passed.
    pub(crate) reaction_millis: u16,
    /// The server's time when the join is sent, in milliseconds modulo 2³².
    pub(crate) sent_at: Option<NonZeroU32>,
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
    /// Like `Sleep`, for a process that is first, and waits for readers to release the lock.
    SleepBehindReaders { millis: u32 },
    /// This process is first, and its turn comes after this time, when a minimum hold ends.
    HoldEnds { millis: u32 },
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
    /// Whether the key's holder wakes nobody. A reader that must let a writer go first gets the same
    /// reply.
    pub(crate) fn holder_wakes_nobody(self) -> bool {
        match self {
            Self::NoWakeUp { .. } => true,
            Self::Behind(score) => score.is_positive(),
            _ => false,
        }
    }

    /// Whether another process is first in the queue.
    pub(crate) fn is_behind(self) -> bool {
        matches!(self, Self::Behind(_) | Self::SleepBehind { .. })
    }

    /// Reads a reply of `join/base.lua` or `permit/join.lua`.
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
            [4, millis] => Self::SleepBehindReaders {
                millis: millis.try_into().ok()?,
            },
            [5, millis] => Self::HoldEnds {
                millis: millis.try_into().ok()?,
            },
            _ => return None,
        })
    }
}
