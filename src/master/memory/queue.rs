//! The queue of one lock or semaphore on an in-process master. It follows the rule of
//! `scripts/queue/rule.lua`, which explains the terms.

use std::time::Duration;

use tokio::time::Instant;

use crate::format::token::ClientName;
use crate::master::queue::Join;
use crate::settings::timing::{POLL_INTERVAL, REACTION_TIME};

const MOST_READERS: usize = 64;

/// The number that a silent call records.
const SILENT: u16 = 1;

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
        caller: Option<Join>,
        now: Instant,
        tell: Tell<'_>,
    ) -> Due {
        let patience = Duration::from_millis(caller.map_or(0, |its| its.patience_millis).into());
        let calls = Vec::from_iter(self.entries.iter().filter_map(|entry| entry.call));
        let calls_for = |number: u16| calls.iter().filter(move |call| call.number == number);
        room.free
            .sort_by_key(|number| calls_for(*number).next().is_some());
        let is_open = |number: &&u16| calls_for(**number).all(|call| now - call.time >= patience);
        let is_caller_reader = caller.is_some_and(|its| its.score % 2 == 1);
        let mut due = Due {
            other: None,
            wait: REACTION_TIME,
            own: Vec::new(),
        };
        let process = caller.map(|its| its.client_name);
        let (mut index, mut has_reminded) = (0, false);
        while let Some(entry) = self.entries.get_mut(index) {
            let is_reader = room.readers.is_some() && entry.score % 2 == 1;
            let readers = room.readers.unwrap_or(0);
            let can_share = is_reader && (1..MOST_READERS).contains(&readers);
            let earlier = entry.call.map(|call| call.number);
            let own = earlier.filter(|number| room.free.contains(number));
            let number = own.or(room.free.iter().find(is_open).copied());
            let number = number.or(can_share.then_some(0));
            let blocks_caller = !is_reader && is_caller_reader && readers > 0 && due.own.is_empty();
            if number.is_none() && !blocks_caller {
                if room.readers.is_none() && !room.free.is_empty() {
                    (due.other, due.wait) = (Some(entry.process), due.wait.min(patience));
                }
                break;
            } else if room.readers.is_none()
                && earlier.is_some_and(|number| !room.keys.contains(&number))
            {
                index += 1;
                continue;
            } else if let Some(number) = number.filter(|_| Some(entry.process) == process) {
                entry.record(now, number, false);
                due.own.push(number);
            } else {
                has_reminded |= entry.is_owed_reminder(now);
                if !entry.call(number, room.is_released, now, tell) {
                    self.entries.remove(index);
                    continue;
                }
                due.wait = due.wait.min(entry.time_to_react(now));
                due.other.get_or_insert(entry.process);
            }
            index += 1;
            let Some(number) = number else { break };
            room.free.retain(|other| *other != number);
            room.readers = room.readers.map(|_| (readers + 1) * usize::from(is_reader));
        }
        if !due.own.is_empty() {
            due.own.extend(room.free.iter().filter(is_open));
        } else if has_reminded && let Some(process) = process {
            let end = self.processes().position(|other| other == process);
            let is_gone = |entry: &mut Entry| {
                !entry.call.is_some_and(|call| call.is_reminder) && !entry.remind(0, now, tell)
            };
            let ahead = index..end.unwrap_or(index).max(index);
            self.entries.extract_if(ahead, is_gone).for_each(drop);
        }
        due
    }
}

impl Entry {
    fn time_to_react(&self, now: Instant) -> Duration {
        let since = self.call.map_or(now, |call| call.time);
        REACTION_TIME.saturating_sub(now - since)
    }

    fn is_owed_reminder(&self, now: Instant) -> bool {
        self.time_to_react(now).is_zero() && self.call.is_some_and(|call| !call.is_reminder)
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

    /// Returns whether the process keeps its place. Without a key, the call is silent.
    fn call(&mut self, key: Option<u16>, is_released: bool, now: Instant, tell: Tell<'_>) -> bool {
        let (earlier, number) = (self.call, key.unwrap_or(SILENT));
        let is_news = earlier.is_none_or(|call| !call.is_reminder && call.number != number);
        let is_ignored = self.time_to_react(now).is_zero();
        let is_dropped = is_ignored && earlier.is_some_and(|call| call.is_reminder);
        let must_tell = is_news && key.is_some() || is_dropped || is_released;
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
