//! Feeds the schedule every short sequence of faults, and promotes a replica in any of its hangs.

use std::collections::HashSet;
use std::sync::Arc;

use super::*;
use crate::settings::timing::{CONNECT_TIMEOUT, INFO_POLL_INTERVAL};

const MOST_EVENTS: usize = 6;

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// S13 allows 13 s after the address has moved, and a requested dial begins within half a second.
const CHECK_WITHIN: Duration = Duration::from_millis(12_500);

/// While the server hangs, the client dials at least this often (`route/budget.rs`). Those dials
/// notice an earlier move.
const TRIAL_INTERVAL: Duration = secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Event {
    FallsSilent(usize),
    Returns(usize),
    IsDropped(usize),
    IsAdded,
    Reconnect,
    Wait(Duration),
    Hang(Hanging, Option<Promotion>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Hanging {
    /// Too short for the promise of S13.
    Momentarily,
    /// Just long enough for that promise.
    Barely,
    Briefly,
    ForLong,
    /// The connection breaks, and the server keeps the next handshake waiting.
    InHandshake,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Promotion {
    replica: usize,
    /// The old primary hears that the replica has closed its connection.
    is_heard: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum State {
    Live,
    SilentSince(Instant),
    Dropped,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Replica {
    address: Arc<str>,
    state: State,
    /// S13 promises nothing about a replica that no `INFO` has shown to the client.
    was_seen: bool,
}

/// The address has moved at some time in a hang, and a dial must begin soon after.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Move {
    promoted: usize,
    /// The earliest time of the move that no dial has covered yet.
    earliest: Instant,
    latest: Instant,
    /// What S13 adds for a client whose checks keep running into hangs.
    allowance: Duration,
}

/// A primary, and one connection to it.
#[derive(Clone, PartialEq, Eq, Hash)]
struct World {
    now: Instant,
    replicas: Vec<Replica>,
    schedule: Schedule,
    next_poll: Instant,
    is_count_due: bool,
    last_dial: Instant,
    checks: u32,
    /// The last check, until the next hang.
    last_check: Option<Instant>,
    hung_checks: u32,
    moved: Option<Move>,
    has_left: bool,
}

impl World {
    fn new(replicas: usize, jitter: f64) -> Self {
        let (now, none) = (Instant::now(), Replicas::default());
        let mut world = Self {
            now,
            replicas: Vec::new(),
            schedule: Schedule::new(now, jitter, &none, none.clone()),
            next_poll: now,
            is_count_due: false,
            last_dial: now,
            checks: 0,
            last_check: None,
            hung_checks: 0,
            moved: None,
            has_left: false,
        };
        (0..replicas).for_each(|_| world.apply(Event::IsAdded));
        world.apply(Event::Reconnect);
        world
    }

    fn possible_events(&self) -> Vec<Event> {
        let mut events = vec![
            Event::Reconnect,
            Event::Wait(secs(3)),
            Event::Wait(secs(14)),
        ];
        let mut promotions = vec![None];
        for (index, replica) in self.replicas.iter().enumerate() {
            match replica.state {
                _ if self.moved.is_some_and(|moved| moved.promoted == index) => {}
                State::Live => events.push(Event::FallsSilent(index)),
                _ => events.push(Event::Returns(index)),
            }
            let promotion = |is_heard| {
                Some(Promotion {
                    replica: index,
                    is_heard,
                })
            };
            let is_listed = replica.state != State::Dropped;
            events.extend(is_listed.then_some(Event::IsDropped(index)));
            if self.moved.is_none() && replica.was_seen {
                promotions.push(promotion(false));
                promotions.extend(is_listed.then(|| promotion(true)));
            }
        }
        events.extend((self.replicas.len() < 3).then_some(Event::IsAdded));
        for hanging in [Hanging::Briefly, Hanging::ForLong, Hanging::InHandshake] {
            events.extend(promotions.iter().map(|each| Event::Hang(hanging, *each)));
        }
        events
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::FallsSilent(index) => self.replicas[index].state = State::SilentSince(self.now),
            Event::Returns(index) => self.replicas[index].state = State::Live,
            Event::IsDropped(index) => self.replicas[index].state = State::Dropped,
            Event::IsAdded => self.replicas.push(Replica {
                address: self.replicas.len().to_string().into(),
                state: State::Live,
                was_seen: false,
            }),
            Event::Reconnect => {
                self.dial();
                self.finish_handshake();
            }
            Event::Wait(time) => self.run_for(time, true),
            Event::Hang(hanging, promotion) => self.hang(hanging, promotion),
        }
    }

    fn hang(&mut self, hanging: Hanging, promotion: Option<Promotion>) {
        let length = match hanging {
            Hanging::Momentarily => Duration::from_millis(900),
            Hanging::Barely => secs(2),
            Hanging::Briefly | Hanging::InHandshake => secs(3),
            Hanging::ForLong => secs(12),
        };
        let (began, ended) = (self.now, self.now + length);
        self.moved = self.moved.or(promotion.map(|promotion| Move {
            promoted: promotion.replica,
            earliest: began.max(ended - TRIAL_INTERVAL),
            latest: ended,
            allowance: Duration::ZERO,
        }));
        if hanging == Hanging::InHandshake {
            self.dial();
            self.now = ended;
        } else {
            self.run_for(length, false);
        }
        if let Some(check) = self.last_check.take() {
            let has_hung = began <= check + secs(1);
            self.hung_checks = if has_hung { self.hung_checks + 1 } else { 0 };
        }
        if let Some(promotion) = promotion {
            self.promote(promotion);
        }
        if hanging == Hanging::InHandshake {
            return self.finish_handshake();
        }
        // A poll that has waited for the server is answered before the hang is reported.
        if self.next_poll <= self.now {
            self.poll();
        }
        self.schedule.record_hang(self.now, began);
        self.run_for(Duration::ZERO, true);
    }

    fn promote(&mut self, promotion: Promotion) {
        let state = &mut self.replicas[promotion.replica].state;
        *state = match *state {
            _ if promotion.is_heard => State::Dropped,
            State::Live => State::SilentSince(self.now),
            away => away,
        };
        if let Some(moved) = self.moved.as_mut().filter(|_| self.hung_checks >= 3) {
            moved.allowance = secs(60);
        }
    }

    fn finish_handshake(&mut self) {
        let (found, seen) = (self.info(), self.schedule.seen().clone());
        let jitter = f64::from(self.schedule.jitter) / 1_000.0;
        self.schedule = Schedule::new(self.now, jitter, &found, seen.clone());
        if self.now - self.last_dial >= CONNECT_TIMEOUT {
            self.schedule.record_late_handshake(self.now, Some(&seen));
        }
        self.schedule.record_hang(self.now, self.last_dial);
        self.next_poll = self.now + INFO_POLL_INTERVAL;
        (self.is_count_due, self.last_check, self.hung_checks) = (false, None, 0);
    }

    fn run_for(&mut self, time: Duration, is_answering: bool) {
        let end = self.now + time;
        loop {
            if is_answering && self.next_poll <= self.now {
                self.poll();
            } else if is_answering && self.is_count_due {
                self.count();
            }
            match self.schedule.tick(self.now) {
                Some(Step::Count) => self.is_count_due = true,
                Some(Step::Check { as_of }) => self.check(as_of),
                None if self.now == end => return,
                None => {
                    let poll = if is_answering { self.next_poll } else { end };
                    self.now = self.schedule.timeout().unwrap_or(end).min(poll).min(end);
                }
            }
        }
    }

    fn poll(&mut self) {
        self.next_poll = self.now + INFO_POLL_INTERVAL;
        self.count();
    }

    fn count(&mut self) {
        self.is_count_due = false;
        let found = self.info();
        self.schedule.record_count(self.now, self.now, &found);
    }

    fn info(&mut self) -> Replicas {
        let mut lines = Vec::new();
        for replica in &mut self.replicas {
            let is_live = match replica.state {
                State::Live => true,
                State::SilentSince(since) => self.now < since + REPLICA_SILENT_AFTER,
                State::Dropped => continue,
            };
            replica.was_seen = true;
            lines.push((replica.address.clone(), is_live));
        }
        let listed = lines.len() as u64;
        Replicas { listed, lines }
    }

    fn check(&mut self, as_of: Instant) {
        self.last_check = Some(self.now);
        if self.last_dial < as_of {
            self.checks += 1;
            self.dial();
        }
    }

    fn dial(&mut self) {
        self.last_dial = self.now;
        if let Some(moved) = self.moved.as_mut()
            && self.now <= moved.earliest + CHECK_WITHIN + moved.allowance
        {
            moved.earliest = moved.earliest.max(self.now);
            self.has_left = self.now >= moved.latest;
        }
    }

    /// Whether the client leaves a replaced primary in time, if nothing more happens.
    fn leaves_in_time(&self) -> bool {
        let Some(moved) = self.moved.filter(|_| !self.has_left) else {
            return true;
        };
        let mut world = self.clone();
        world.run_for(CHECK_WITHIN + moved.allowance, true);
        world.has_left
    }
}

/// Tries all sequences, shortest first, and returns how many different states they lead to.
fn explore(replicas: usize, jitter: f64) -> usize {
    let start = World::new(replicas, jitter);
    let mut known = HashSet::from([start.clone()]);
    let mut frontier = vec![(start, Vec::new())];
    for length in 1..=MOST_EVENTS {
        for (before, events) in std::mem::take(&mut frontier) {
            for event in before.possible_events() {
                let is_promotion = matches!(event, Event::Hang(_, Some(_)));
                if length == MOST_EVENTS && !is_promotion && before.moved.is_none() {
                    continue;
                }
                let mut world = before.clone();
                world.apply(event);
                if world.has_left || length < MOST_EVENTS && !known.insert(world.clone()) {
                    continue;
                }
                assert!(
                    world.leaves_in_time(),
                    "{replicas} replicas, jitter {jitter}: {events:?}, {event:?}"
                );
                if length < MOST_EVENTS {
                    frontier.push((world, [&events[..], &[event]].concat()));
                }
            }
        }
    }
    known.len()
}

#[test]
fn s13_a_replaced_primary_with_one_replica_is_left_after_any_short_sequence() {
    for jitter in [0.0, 1.0] {
        assert!(explore(1, jitter) > 10_000);
    }
}

#[test]
fn s13_a_replaced_primary_with_two_replicas_is_left_after_any_short_sequence() {
    for jitter in [0.0, 1.0] {
        assert!(explore(2, jitter) > 10_000);
    }
}

fn after(replicas: usize, jitter: f64, events: &[Event]) -> World {
    let mut world = World::new(replicas, jitter);
    events.iter().for_each(|event| world.apply(*event));
    world
}

fn promotion(is_heard: bool) -> Option<Promotion> {
    let replica = 0;
    Some(Promotion { replica, is_heard })
}

/// Asserts that a replaced primary is left after these events, wherever the periodic count falls.
fn assert_left_after(replicas: usize, events: &[Event]) {
    for jitter in [0.0, 1.0] {
        for offset in 0..INFO_POLL_INTERVAL.as_secs() {
            let events = [&[Event::Wait(secs(offset))], events].concat();
            let world = after(replicas, jitter, &events);
            assert!(
                world.moved.is_some() && world.leaves_in_time(),
                "{replicas} replicas, jitter {jitter}: {events:?}"
            );
        }
    }
}

/// The first hang uses up the one check that short hangs get in 30 s.
const AFTER_A_SHORT_HANG: [Event; 4] = [
    Event::FallsSilent(0),
    Event::Wait(secs(14)),
    Event::Hang(Hanging::Momentarily, None),
    Event::Wait(secs(12)),
];

#[test]
fn s13_a_silent_replica_that_is_dropped_in_a_short_hang_causes_a_check() {
    let hang = Event::Hang(Hanging::Momentarily, promotion(true));
    for replicas in [1, 2] {
        assert_left_after(replicas, &[&AFTER_A_SHORT_HANG[..], &[hang]].concat());
    }
}

#[test]
fn s13_a_silent_replica_that_is_dropped_without_a_hang_causes_a_check() {
    let wait = Event::Wait(secs(14));
    let events = [Event::FallsSilent(0), wait, Event::IsDropped(0), wait, wait];
    assert_eq!(after(1, 1.0, &events).checks, 2);
}

#[test]
fn s13_a_silent_replica_that_is_dropped_causes_a_check_even_if_another_takes_its_place() {
    let wait = Event::Wait(secs(14));
    let (silent, dropped) = (Event::FallsSilent(0), Event::IsDropped(0));
    let events = [silent, wait, dropped, Event::IsAdded, wait];
    assert_eq!(after(1, 1.0, &events).checks, 2);
}

#[test]
fn s13_each_hang_of_two_seconds_causes_a_check() {
    let hang = Event::Hang(Hanging::Barely, promotion(false));
    assert_left_after(1, &[&AFTER_A_SHORT_HANG[..], &[hang]].concat());
}

/// The second hang ends before the count that follows the first.
#[test]
fn s13_a_short_hang_that_follows_another_at_once_gets_its_own_count() {
    let hang = Event::Hang(Hanging::Momentarily, None);
    let mut world = after(1, 1.0, &[hang, hang, Event::FallsSilent(0)]);
    world.apply(Event::Wait(2 * REPLICA_SILENT_AFTER));
    assert_eq!(world.checks, 1);
}

#[test]
fn s13_a_late_handshake_causes_a_check_unless_it_shows_all_known_replicas() {
    let now = Instant::now();
    let [one, two] = [1, 2].map(|replicas| World::new(replicas, 1.0).info());
    let check = Some(Step::Check { as_of: now });
    for (before, step) in [(None, check), (Some(&two), check), (Some(&one), None)] {
        let mut schedule = Schedule::new(now, 1.0, &one, Replicas::default());
        schedule.record_late_handshake(now, before);
        assert_eq!(schedule.tick(now), step);
    }
}

#[test]
fn p5_hangs_and_reconnects_cause_no_check_while_all_replicas_stay_live() {
    let events = [
        Event::IsAdded,
        Event::Reconnect,
        Event::Wait(secs(3)),
        Event::Wait(secs(14)),
        Event::Hang(Hanging::Briefly, None),
        Event::Hang(Hanging::ForLong, None),
        Event::Hang(Hanging::InHandshake, None),
    ];
    for jitter in [0.0, 1.0] {
        let mut frontier = vec![World::new(1, jitter)];
        for _ in 0..4 {
            for before in std::mem::take(&mut frontier) {
                for event in events {
                    let mut world = before.clone();
                    world.apply(event);
                    // Only a count between two hangs can show that the first was harmless.
                    world.apply(Event::Wait(secs(2)));
                    assert_eq!(world.checks, 0, "{event:?}");
                    frontier.push(world);
                }
            }
        }
    }
}

#[test]
fn p5_each_hang_costs_one_check_once_a_replica_is_gone() {
    let (hang, wait) = (Event::Hang(Hanging::Briefly, None), Event::Wait(secs(60)));
    let world = after(
        1,
        0.5,
        &[Event::IsDropped(0), wait, hang, wait, hang, wait, wait],
    );
    assert_eq!(world.checks, 3);
}

#[test]
fn p5_short_hangs_cost_one_check_in_30_s() {
    let mut world = after(1, 0.5, &[Event::IsDropped(0), Event::Wait(secs(60))]);
    world.checks = 0;
    for _ in 0..6 {
        let began = world.now;
        world.run_for(secs(1), false);
        world.schedule.record_hang(world.now, began);
        world.apply(Event::Wait(secs(9)));
    }
    assert_eq!(world.checks, 2);
}

#[test]
fn p5_a_replica_that_is_back_in_time_costs_no_check() {
    let (away, back) = (Event::Wait(secs(7)), Event::Wait(secs(60)));
    let world = after(
        1,
        1.0,
        &[Event::IsDropped(0), away, Event::Returns(0), back],
    );
    assert_eq!(world.checks, 0);
}

/// Each check runs into a hang of 3 s. Returns how long the next check waits after each hang.
fn waits_while_checks_cause_hangs(world: &mut World, hangs: usize) -> Vec<u64> {
    let mut wait_after_hang = |_| {
        let checks = world.checks;
        world.apply(Event::Hang(Hanging::Briefly, None));
        let ended = world.now;
        while world.checks == checks {
            assert!(world.now < ended + secs(100), "there is no check");
            world.apply(Event::Wait(secs(1)));
        }
        (world.now - ended).as_secs()
    };
    (0..hangs).map(&mut wait_after_hang).collect()
}

#[test]
fn p5_checks_that_keep_running_into_hangs_are_postponed_but_for_one_in_30_s() {
    let mut world = after(1, 1.0, &[Event::IsDropped(0), Event::Wait(secs(60))]);
    let waits = waits_while_checks_cause_hangs(&mut world, 6);
    assert_eq!(waits, [9, 9, 9, 9, 69, 9]);
}

#[test]
fn s13_a_check_that_was_answered_just_before_a_hang_postpones_nothing() {
    let mut world = after(1, 1.0, &[Event::IsDropped(0), Event::Wait(secs(60))]);
    for _ in 0..6 {
        world.schedule.record_prompt_check(world.last_dial);
        assert_eq!(waits_while_checks_cause_hangs(&mut world, 1), [9]);
    }
}

#[test]
fn s13_a_check_is_never_postponed_if_another_replica_is_lost() {
    for event in [
        Event::FallsSilent(1),
        Event::IsDropped(1),
        Event::IsDropped(0),
    ] {
        let mut world = after(2, 1.0, &[Event::FallsSilent(0), Event::Wait(secs(60))]);
        waits_while_checks_cause_hangs(&mut world, 4);
        world.apply(event);
        let waits = waits_while_checks_cause_hangs(&mut world, 1);
        assert!(waits[0] <= 9, "{event:?}: {waits:?}");
    }
}
