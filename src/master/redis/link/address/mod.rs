//! Detects that a fixed address (a DNS name or a proxy) leads to another server while the old server
//! stays up. The signs are that the server refuses writes or lacks a replica (`schedule.rs`), or that
//! another connection has reached an unrelated server (`voter/unrelated.rs`).
//!
//! Only a new connection shows where the address leads now. The open connection is kept until a new
//! one reaches another server, because reconnecting interrupts commands, and costs a quarantine if
//! `INFO` is forbidden.

mod schedule;

use std::future::{pending, ready};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ::redis::RedisResult;
use futures::StreamExt;
use futures::future::join;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep};

use self::schedule::{Fleet, Schedule};
use crate::core::Term;
use crate::master::Diagnosis;
use crate::master::redis::link::Link;
use crate::master::redis::route::{Dial, Dialled, Priority};
use crate::master::redis::session::Session;
use crate::master::redis::voter::Standing;
use crate::master::redis::wire::connection::Connection;
use crate::master::redis::wire::{faults, probe};
use crate::runtime::log::{log, text};
use crate::runtime::random;
use crate::settings::timing::CONFIRM_INTERVAL;

/// How often a connection looks for a check that is due.
const TICK: Duration = CONFIRM_INTERVAL.checked_div(2).unwrap();

/// Why the address is checked.
#[derive(Clone, Copy, PartialEq)]
enum Reason {
    /// The primary may have been replaced, and the overlap is running out. The dial skips the backoff.
    Urgent,
    /// The dial is repeated, with a backoff, until it succeeds.
    Requested,
    /// The dial is not repeated and causes no backoff, because the next one follows at an interval.
    Routine,
}

/// What one connection knows of its address. The link's next connection inherits the schedule.
pub(super) struct AddressWatch {
    term: Term,
    schedule: Schedule,
    connected: Instant,
    /// The first handshake was late. A replica may have left meanwhile, which no count can show.
    doubts_handshake: bool,
    /// When the last dial began that has found this server at the address.
    last_check: Option<Instant>,
    last_dial: Option<Instant>,
}

impl AddressWatch {
    pub(super) fn new(link: &Link, session: &Session, dial: &Dial, previous: Option<Self>) -> Self {
        let (now, term) = (Instant::now(), session.server_term());
        // A primary that has just taken over has fewer replicas too, but must be spared more dials.
        // One that has only restarted can still be replaced by the replicas that it had before.
        let is_another = previous
            .as_ref()
            .is_some_and(|before| !before.term.is_same(term));
        let has_taken_over = term.is_in_overlap(link.master_info.eligibility.clock.now())
            || term.is_continued() && is_another;
        let is_late = now - dial.began >= link.timeouts.connect;
        let doubts_handshake = is_late && previous.is_none() && !has_taken_over;
        let inherited = previous.filter(|_| !(is_another && has_taken_over));
        let mut watch = Self {
            term,
            schedule: inherited.map(|before| before.schedule).unwrap_or_default(),
            connected: now,
            doubts_handshake: doubts_handshake && session.status.overlaps.is_some(),
            last_check: None,
            last_dial: None,
        };
        watch.record_count(session);
        // The address may have moved while the server kept the handshake waiting.
        if !has_taken_over {
            watch.record_hang(link, session, dial.began);
        }
        watch
    }

    /// The proof of a switchover may have replaced the term since the handshake.
    pub(super) fn end(self, session: &Session) -> Self {
        let term = session.server_term();
        Self { term, ..self }
    }

    /// Dials whenever a check is due, and returns once a dial has reached another server.
    pub(super) async fn replacement(&mut self, link: &Arc<Link>, session: &Session) -> Dialled {
        if link.discovery.is_some() {
            return pending().await;
        }
        let mut hangs = session.status.last_hang.subscribe();
        let mut counts = session.status.count.subscribe();
        // Clients that have connected together would otherwise dial in bursts, one at each tick.
        let mut tick = pin!(sleep(TICK.mul_f64(1.0 + random::fraction())));
        let mut trials = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some((began, found)) = trials.next() => match found {
                    Ok(Some(moved)) => {
                        // The master's other connections may have last checked before the move.
                        link.master_info.address_checks.request();
                        return moved;
                    }
                    Ok(None) => self.last_check = self.last_check.max(Some(began)),
                    Err(Diagnosis { fault, .. }) => log!(
                        DEBUG,
                        master = text(link.route.address()),
                        fault = text(fault),
                        "its address could not be checked"
                    ),
                },
                Ok(()) = hangs.changed() => {
                    let began = hangs.borrow_and_update().expect("a hang was recorded");
                    self.record_hang(link, session, began);
                }
                Ok(()) = counts.changed() => self.record_count(session),
                () = &mut tick => {
                    tick.as_mut().reset(Instant::now() + TICK);
                    if let Some(reason) = self.tick(link, session)
                        && let Some(dial) = link.begin_dial(&session.endpoint, reason.priority())
                    {
                        self.last_dial = Some(dial.began);
                        trials.push(join(ready(dial.began), check(link, session, dial, reason)));
                    }
                }
            }
        }
    }

    fn record_count(&mut self, session: &Session) {
        let count = session.status.count.borrow();
        self.schedule
            .record_count(Instant::now(), count.asked, &count.replicas);
    }

    fn record_hang(&mut self, link: &Link, session: &Session, began: Instant) {
        self.schedule
            .record_hang(Instant::now(), began, fleet(link, session));
    }

    /// Asks for a count of the replicas if one is needed, and returns why a check is due, if one is.
    fn tick(&mut self, link: &Link, session: &Session) -> Option<Reason> {
        let (now, fleet) = (Instant::now(), fleet(link, session));
        let (master, status) = (&link.master_info, &session.status);
        // A check by another connection of this client counts too.
        self.last_check = self.last_check.max(master.last_at_address(status));
        if let Some(began) = self.last_check {
            self.schedule.record_check(began, fleet);
        }
        // No dial could tell a server without an id from its successor, if both accept writes.
        let can_fail_over = status.overlaps.is_some() || self.schedule.has_seen_replica();
        let schedule =
            Some(&self.schedule).filter(|_| can_fail_over && status.generation.is_some());
        let standing = master.standing(status);
        let counted = status.count.borrow().asked;
        if standing == Standing::Left || schedule.is_some_and(|each| each.wants_count(now, counted))
        {
            status.poll_is_due.notify_one();
        }

        let early = schedule.and_then(|schedule| schedule.early_check(now, fleet));
        let early = early.max(self.doubts_handshake.then_some(self.connected));
        let requested = master.address_checks.last_requested();
        let requested = requested.filter(|time| *time >= self.connected);
        let last_dial = self.last_check.max(self.last_dial);
        let interval_began = last_dial.map_or(self.connected, |time| time.max(self.connected));
        let routine = match standing {
            Standing::Sure => schedule.and_then(|each| each.next_check(interval_began, fleet)),
            _ => Some(interval_began + fleet.lengthen(CONFIRM_INTERVAL)),
        };
        if early > last_dial {
            Some(Reason::Urgent)
        } else if early.max(requested) > self.last_check || standing == Standing::Left {
            Some(Reason::Requested)
        } else {
            routine.filter(|due| *due <= now).map(|_| Reason::Routine)
        }
    }
}

impl Reason {
    fn priority(self) -> Priority {
        match self {
            Self::Urgent => Priority::AddressCheck,
            Self::Requested | Self::Routine => Priority::Trial,
        }
    }
}

fn fleet(link: &Link, session: &Session) -> Fleet {
    let count = session.status.count.borrow();
    // Each connection of this library has a channel and tracks keys, if the server allows that.
    let channels = Some(count.channels).filter(|_| session.capabilities.can_wake);
    let tracking = count.tracking.filter(|_| session.capabilities.tracks_keys);
    let bounds = channels.into_iter().chain(tracking);
    Fleet {
        connections: bounds.fold(count.connections, u32::min),
        jitter: link.master_info.address_check_jitter(),
    }
}

/// Completes the dial. Returns the new connection if it leads to another server than the session's.
async fn check(
    link: &Link,
    session: &Session,
    dial: Dial,
    reason: Reason,
) -> Result<Option<Dialled>, Diagnosis> {
    let trial = link.dialer.open(dial).await?;
    let has_moved = has_moved(link, session, trial.connection.clone());
    match trial.dial.step(has_moved).await {
        Ok(true) => Ok(Some(trial)),
        Ok(false) => {
            link.master_info
                .record_at_address(&session.status, trial.dial.began);
            if reason == Reason::Routine {
                trial.dial.end_without_charge();
            }
            Ok(None)
        }
        Err(error) => Err(faults::connect_fault(&error)),
    }
}

async fn has_moved(link: &Link, session: &Session, mut new: Connection) -> RedisResult<bool> {
    let (master, status) = (&link.master_info, &session.status);
    if master.standing(status) != Standing::Sure {
        master.identify(&new).await?;
        // Following an address that leads to several servers would only end the held locks.
        if master.standing(status) == Standing::Split {
            return Ok(false);
        }
    }
    if status.generation.is_some() {
        new.substitutes.clone_from(&session.connection.substitutes);
        new.may_read_config = session.connection.may_read_config;
        return Ok(!master.is_unchanged(&new, status).await?);
    }
    // The open connection is asked last, in case its server has just recovered.
    let write = || probe::write(&master.eligibility.key_prefix, 0);
    new.ask(write()).await?;
    Ok(session.connection.ask(write()).await.is_err())
}
