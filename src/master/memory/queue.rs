//! The queue of one lock or semaphore on an in-process master. It follows the rule of
//! `scripts/queue/rule.lua`, which explains the terms.

use std::time::Duration;

use tokio::time::Instant;

use crate::format::token::ClientName;
use crate::settings::timing::{POLL_INTERVAL, REACTION_TIME};

const MOST_READERS: usize = 64;

#[derive(Default)]
pub(super) struct Queue {
    /// Ordered by score, and then by name.
    entries: Vec<Entry>,
    joined_at: Option<Instant>,
}

struct Entry {
    process: ClientName,
    score: u64,
    call: Option<Call>,
}

#[derive(Clone, Copy)]
struct Call {
    time: Instant,
    number: u16,
    is_reminder: bool,
}

/// What the waiters can be called for.
pub(super) struct Room {
    /// The numbers of the permits that the command has looked at. A lock has the number 0.
    pub(super) keys: std::ops::Range<u16>,
    pub(super) free: Vec<u16>,
    /// `None` for a semaphore, 1 for a read lock, and 0 for a free lock.
    pub(super) readers: Option<usize>,
    pub(super) is_released: bool,
}

/// The result of [`Queue::call_due`].
pub(super) struct Due {
    /// A process besides the caller that is due.
    pub(super) other: Option<ClientName>,
    /// The time until a call can count as ignored.
    pub(super) wait: Duration,
    /// If the caller is due, its key and then the spare ones.
    pub(super) own: Vec<u16>,
}

/// Sends a kind of message about the key with a number. Returns whether the process is connected.
pub(super) type Tell<'a> = &'a mut dyn FnMut(ClientName, &[u8], u16) -> bool;

impl Queue {
    pub(super) fn join(&mut self, process: ClientName, score: u64, now: Instant) {
        self.remove(process);
        let is_ahead = |other: &Entry| (other.score, other.process) < (score, process);
        let entry = Entry {
            process,
            score,
            call: None,
        };
        self.entries
            .insert(self.entries.partition_point(is_ahead), entry);
        self.joined_at = Some(now);
    }

    pub(super) fn remove(&mut self, process: ClientName) {
        self.entries.retain(|entry| entry.process != process);
    }

    pub(super) fn processes(&self) -> impl Iterator<Item = ClientName> {
        self.entries.iter().map(|entry| entry.process)
    }

    /// Whether a reader that has not been called must give way, as in `shared/take.lua`.
    pub(super) fn has_rival_of(&self, reader: ClientName, now: Instant) -> bool {
        self.processes().next().is_some_and(|first| first != reader)
            && self
                .joined_at
                .is_some_and(|at| now - at < POLL_INTERVAL * 3 / 2)
    }

    pub(super) fn call_due(
        &mut self,
        mut room: Room,
        caller: Option<ClientName>,
        now: Instant,
        tell: Tell<'_>,
    ) -> Due {
        let calls = self.entries.iter().filter_map(|entry| entry.call);
        let promised = Vec::from_iter(calls.map(|call| call.number));
        room.free.sort_by_key(|number| promised.contains(number));
        let mut due = Due {
            other: None,
            wait: REACTION_TIME,
            own: Vec::new(),
        };
        let (mut is_full, mut has_reminded, mut has_met_caller) = (false, false, false);
        self.entries.retain_mut(|entry| {
            let is_caller = Some(entry.process) == caller;
            has_met_caller |= is_caller;
            let is_reader = room.readers.is_some() && entry.score % 2 == 1;
            let can_share = is_reader && (1..MOST_READERS).contains(&room.readers.unwrap_or(0));
            let earlier = entry.call.map(|call| call.number);
            let own = earlier.filter(|number| room.free.contains(number));
            let number = own.or(room.free.first().copied());
            let number = number.or(can_share.then_some(0)).filter(|_| !is_full);
            let Some(number) = number else {
                is_full = true;
                let is_ahead = caller.is_some() && !has_met_caller;
                let needs_reminder = !entry.call.is_some_and(|call| call.is_reminder);
                return !(has_reminded && is_ahead && needs_reminder) || entry.remind(0, now, tell);
            };
            if earlier.is_some_and(|number| !room.keys.contains(&number)) {
                return true;
            }
            if is_caller {
                entry.record(now, number, false);
                due.own.push(number);
            } else {
                let left = entry.time_to_react(now);
                has_reminded |= left.is_zero() && entry.call.is_some_and(|call| !call.is_reminder);
                if !entry.call(number, room.is_released, now, tell) {
                    return false;
                }
                due.wait = due.wait.min(entry.time_to_react(now));
                due.other.get_or_insert(entry.process);
            }
            room.free.retain(|other| *other != number);
            room.readers = room
                .readers
                .map(|count| if is_reader { count + 1 } else { 0 });
            true
        });
        if !due.own.is_empty() {
            due.own.append(&mut room.free);
        }
        due
    }
}

impl Entry {
    fn time_to_react(&self, now: Instant) -> Duration {
        let since = self.call.map_or(now, |call| call.time);
        REACTION_TIME.saturating_sub(now - since)
    }

    fn record(&mut self, time: Instant, number: u16, is_reminder: bool) {
        self.call = Some(Call {
            time,
            number,
            is_reminder,
        });
    }

    fn remind(&mut self, number: u16, now: Instant, tell: Tell<'_>) -> bool {
        self.record(now, number, true);
        tell(self.process, b"join", number)
    }

    /// Returns whether the process keeps its place.
    fn call(&mut self, number: u16, is_released: bool, now: Instant, tell: Tell<'_>) -> bool {
        let earlier = self.call;
        let is_news = earlier.is_none_or(|call| !call.is_reminder && call.number != number);
        let is_ignored = self.time_to_react(now).is_zero();
        let is_dropped = is_ignored && earlier.is_some_and(|call| call.is_reminder);
        let must_tell = is_news || is_dropped || is_released;
        if must_tell && !tell(self.process, b"free", number) || is_dropped {
            return false;
        } else if is_ignored {
            return self.remind(number, now, tell);
        } else if is_news {
            self.record(earlier.map_or(now, |call| call.time), number, false);
        }
        true
    }
}
