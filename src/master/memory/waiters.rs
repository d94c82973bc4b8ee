//! Does for an in-process master what `scripts/queue/join.lua` and `release.lua` do.

use std::time::Duration;

use tokio::time::Instant;

use super::queue::{Due, Queue, Room};
use super::server::MemoryServer;
use crate::format::token::ClientName;
use crate::format::value::{Value, ValueState};
use crate::format::{key, permits};
use crate::master::queue::{Advice, Join, Position};
use crate::master::read::{Content, Share};
use crate::master::{Answer, Command};
use crate::settings::timing::POLL_INTERVAL;

impl MemoryServer {
    pub(super) fn join(&mut self, lock: &[u8], join: Join, now: Instant) -> Answer {
        let (process, count) = (join.client_name, join.permits.max(1));
        let is_lock = join.permits == 0;
        let mut room = Room {
            keys: 0..count,
            free: Vec::new(),
            readers: is_lock.then_some(0),
            is_released: false,
        };
        let (mut holders, mut sleep) = (Vec::new(), POLL_INTERVAL);
        for step in 1..=u64::from(count) {
            let number = ((join.score / 2 + step) % u64::from(count)) as u16;
            let key = key_of(lock, is_lock, number);
            self.put_back(&key);
            let content = self.content(&key, now);
            let left = content.shares().iter().map(|share| share.remaining).max();
            sleep = sleep.min(left.map_or(sleep, |left| left + Duration::from_millis(1)));
            match content {
                Content::Free => room.free.push(number),
                Content::Exclusive(holder) => holders.push(holder),
                Content::Shared(_) if is_lock => room.readers = Some(1),
                _ => return Answer::No,
            }
        }
        self.queue(lock).join(process, join.score, now);
        Answer::Advice(if holders.len() == usize::from(count) {
            self.advise(lock, join, &holders, sleep)
        } else {
            let due = self.call_due(lock, room, Some(join), now);
            let is_first = self.queue(lock).processes().next() == Some(process);
            let wanted = usize::from(join.wanted.max(1));
            match due.other {
                _ if !due.own.is_empty() => Advice::Due(due.own.into_iter().take(wanted).collect()),
                Some(_) => Advice::wait(Position::Behind, due.wait),
                None if is_first => Advice::wait(Position::First, sleep),
                None => Advice::wait(Position::Behind, sleep),
            }
        })
    }

    /// The reply to a join while all keys are held.
    fn advise(&mut self, lock: &[u8], join: Join, holders: &[Share], sleep: Duration) -> Advice {
        let (process, is_lock) = (join.client_name, join.permits == 0);
        let value = Value::parse(&holders[0].token).filter(|_| is_lock);
        let owner = value.and_then(|value| self.clients.named(value.client_name?));
        let is_hold = is_lock && is_min_hold(&holders[0].token);
        let ahead = self.queue(lock).processes();
        let ahead = Vec::from_iter(ahead.take_while(|other| *other != process).take(2));
        let first = ahead.first().copied();
        if first.is_some() && first == owner && !is_hold {
            let time = if ahead.len() > 1 {
                POLL_INTERVAL
            } else {
                sleep
            };
            return Advice::wait(Position::Behind, time);
        }
        let will_call = match owner {
            _ if is_hold || owner == Some(process) => true,
            Some(owner) => self.clients.tell(owner, b"wanted", lock),
            None => !is_lock && holders.iter().all(|each| !Value::is_foreign(&each.token)),
        };
        if let Some(first) = first {
            if is_hold && owner == Some(process) {
                self.clients.tell(first, &hold_message(&holders[0]), lock);
            }
            return Advice::wait(Position::Behind, POLL_INTERVAL);
        }
        let position = match will_call {
            _ if is_hold && holders[0].remaining < POLL_INTERVAL => Position::HoldEnds,
            true => Position::First,
            false => Position::Unannounced,
        };
        Advice::wait(position, sleep)
    }

    /// Follows a release that has or has not deleted the key. Returns whether another process is due.
    pub(super) fn pass_on(
        &mut self,
        release: &Command,
        process: ClientName,
        is_released: bool,
        now: Instant,
    ) -> bool {
        let (key, has_no_lock) = (&*release.key, release.token.is_none());
        let mut queues = vec![(key.to_vec(), 0, Some(0))];
        self.queue(key).remove(process);
        if let Some((semaphore, number)) = permits::parse_key(key) {
            if has_no_lock {
                self.queue(&semaphore).remove(process);
            }
            queues.push((semaphore, number, None));
        }
        let mut is_another_due = false;
        for (lock, number, readers) in queues {
            let (free, readers) = match self.content(key, now) {
                Content::Free => (vec![number], readers),
                Content::Shared(_) if has_no_lock && readers.is_some() => (Vec::new(), Some(1)),
                Content::Exclusive(holder)
                    if has_no_lock
                        && (is_min_hold(&holder.token) || Value::is_foreign(&holder.token)) =>
                {
                    let kind = match readers {
                        Some(_) if is_min_hold(&holder.token) => hold_message(&holder),
                        _ => b"join".to_vec(),
                    };
                    let first = self.queue(&lock).processes().next();
                    first.map(|first| self.clients.tell(first, &kind, key));
                    continue;
                }
                _ => continue,
            };
            let room = Room {
                keys: number..number + 1,
                free,
                readers,
                is_released,
            };
            let due = self.call_due(&lock, room, None, now);
            is_another_due |= due.other.is_some_and(|other| other != process);
        }
        let is_in_use = |queue: &Queue| queue.processes().next().is_some();
        self.queues.retain(|_, queue| is_in_use(queue));
        is_another_due
    }

    fn call_due(&mut self, lock: &[u8], room: Room, caller: Option<Join>, now: Instant) -> Due {
        let is_lock = room.readers.is_some();
        let clients = &mut self.clients;
        let mut tell =
            |name, kind: &[u8], number| clients.tell(name, kind, &key_of(lock, is_lock, number));
        let queue = self.queues.entry(key::queue(lock)).or_default();
        queue.call_due(room, caller, now, &mut tell)
    }

    fn queue(&mut self, lock: &[u8]) -> &mut Queue {
        self.queues.entry(key::queue(lock)).or_default()
    }
}

fn key_of(lock: &[u8], is_lock: bool, number: u16) -> Vec<u8> {
    if is_lock {
        lock.to_vec()
    } else {
        permits::permit(lock, number).to_vec()
    }
}

fn is_min_hold(token: &str) -> bool {
    Value::parse(token).is_some_and(|value| value.state == ValueState::MinHold)
}

fn hold_message(hold: &Share) -> Vec<u8> {
    format!("hold{}", hold.remaining.as_millis() + 1).into_bytes()
}
