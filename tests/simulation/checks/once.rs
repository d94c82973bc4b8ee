//! S25: a job runs once, and is never skipped without a run.
//!
//! A run *counts* from the start of its section or, with `until_success`, when `run` returns `Ran`.
//! Its marker must then be on a quorum, for `remember_for` or until the following period ends.
//! Another run may start only
//!
//! - after `remember_for`,
//! - after an `unlock` of the marker, or
//! - if so many of those masters have lost data that the others don't block a quorum.
//!
//! Even then it must not start while a master that the client can reach has a committed copy.
//!
//! A skip follows a run that counts, or the commit that comes right before the start of one. Then
//! that run must start, unless its request is dropped, or its client dies or loses the lock first.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use redquorum::RunHandle;

use super::progress::exemption::Exemption;
use super::progress::verdict::unexcused;
use crate::engine::clock::{TICK, ms, now, wall_time};
use crate::engine::master::Master;
use crate::engine::network::{Packet, Set};
use crate::engine::server::text;
use crate::engine::world::World;
use crate::workload::job::{Job, Marker, Schedule, is_marker};

/// Counted in seeds, like the progress rules.
pub(crate) const RULES: [&str; 2] = [TRUE_SKIP, NO_REPEAT];
const TRUE_SKIP: &str = "S25: a skip is true";
const NO_REPEAT: &str = "S25: no second run";

#[derive(Default)]
pub(crate) struct JobHistory {
    /// The named jobs that workers have requested, in order.
    pub(crate) named: Vec<Job>,
    by_marker: BTreeMap<String, MarkerHistory>,
    /// The client and the time span of each request that is under way, or was interrupted before
    /// its section.
    unfinished: Vec<Rc<Unfinished>>,
    /// By the token of its lock, when a run that counts from its start asked for its marker, or a
    /// ticket was swapped. Nothing later can prevent it.
    pub(crate) acquired_at: BTreeMap<String, Duration>,
}

struct Unfinished {
    client: usize,
    asked: Duration,
    interrupted: Cell<Duration>,
}

/// A request that is under way. Dropping it interrupts it.
pub(crate) struct UnderWay(Rc<Unfinished>);

impl UnderWay {
    pub(crate) fn begin(world: &World, client: usize) -> Self {
        let request = Rc::new(Unfinished {
            client,
            asked: now(),
            interrupted: Cell::new(Duration::MAX),
        });
        world.jobs.borrow_mut().unfinished.push(request.clone());
        Self(request)
    }

    /// It has ended by itself, so no skip can rest on its commit unless its run has started.
    pub(crate) fn end(self, world: &World) {
        let mut jobs = world.jobs.borrow_mut();
        jobs.unfinished.retain(|other| !Rc::ptr_eq(other, &self.0));
        for (name, history) in &jobs.by_marker {
            if history.was_skipped_early && !history.has_started && !jobs.was_starting(history) {
                world.breaks(format!("S25: {name} was skipped, but no run has started"));
            }
        }
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.0.interrupted.set(now());
    }
}

#[derive(Default)]
struct MarkerHistory {
    has_started: bool,
    has_succeeded: bool,
    /// Which client sent a pending marker, and when.
    acquisitions: Vec<(usize, Duration)>,
    /// The same for the commit that follows.
    commits: Vec<(usize, Duration)>,
    /// When each pending value was last sent.
    pending_sent: BTreeMap<Vec<u8>, Duration>,
    /// By client: that time for the value that it has last committed. A duplicate in the same
    /// client may send a pending value of its own meanwhile, which is refused.
    committed_from: BTreeMap<usize, Duration>,
    was_skipped_early: bool,
    /// Of the latest run that counts.
    record: Option<Record>,
    unlocked_at: Option<Duration>,
}

#[derive(Clone)]
struct Record {
    asked: Duration,
    expires: Duration,
    masters: Vec<usize>,
}

impl Record {
    /// Why another run may start now, if it may.
    fn excuse(&self, world: &World) -> Option<&'static str> {
        let has_forgotten = |master: &Master| {
            !self.masters.contains(&master.index) || master.lost_data_at.get() >= Some(self.asked)
        };
        if now() >= self.expires {
            return Some("a job ran again after its marker expired");
        }
        world
            .quorum(has_forgotten)
            .map(|_| "a job ran again after masters lost its marker")
    }
}

impl JobHistory {
    fn of(&mut self, marker: &str) -> &mut MarkerHistory {
        self.by_marker.entry(marker.to_owned()).or_default()
    }

    pub(crate) fn markers(&self) -> impl Iterator<Item = &String> {
        self.by_marker.keys()
    }

    pub(crate) fn has_started(&self, marker: &str) -> bool {
        self.by_marker
            .get(marker)
            .is_some_and(|history| history.has_started)
    }

    /// A master has executed a command. Those that write a marker before its run are noted.
    pub(crate) fn executed(&mut self, packet: &Packet, words: &[Vec<u8>]) {
        let (key, pending, is_commit) = match words {
            [set, key, value, ..] if set == b"SET" && !is_committed(&[value]) => {
                (key, value, false)
            }
            // The result of a run replaces a value that is committed already.
            [_, _, _, key, pending, value, _]
                if is_committed(&[value]) && !is_committed(&[pending]) =>
            {
                (key, pending, true)
            }
            [_, _, _, _, ticket, token, _] if ticket.ends_with(b"-ticket") => {
                let token = text(token);
                let sent = self.acquired_at.entry(token).or_insert(packet.sent);
                *sent = packet.sent.min(*sent);
                return;
            }
            _ => return,
        };
        if is_marker(key) {
            let history = self.of(&String::from_utf8_lossy(key));
            let writes = if is_commit {
                let sent = history.pending_sent.get(pending);
                history
                    .committed_from
                    .extend(sent.map(|sent| (packet.client, *sent)));
                &mut history.commits
            } else {
                history.pending_sent.insert(pending.clone(), packet.sent);
                &mut history.acquisitions
            };
            writes.push((packet.client, packet.sent));
        }
    }

    fn note_acquisition(&mut self, client: usize, run: &RunHandle) -> Duration {
        let history = self.of(&String::from_utf8_lossy(run.marker()));
        let own = history.acquisitions.iter().filter(|(by, _)| *by == client);
        let sent = own.map(|(_, sent)| *sent).max().unwrap_or(now());
        self.acquired_at.insert(run.token().to_owned(), sent);
        sent
    }

    /// Whether a request has committed the marker that may still start its run, or was interrupted.
    fn was_starting(&self, history: &MarkerHistory) -> bool {
        let has_sent = |request: &Rc<Unfinished>, (client, sent): &(usize, Duration)| {
            request.client == *client && (request.asked..=request.interrupted.get()).contains(sent)
        };
        let mut requests = self.unfinished.iter();
        requests.any(|request| {
            history
                .commits
                .iter()
                .any(|commit| has_sent(request, commit))
        })
    }

    /// Call it before `unlock` sends anything.
    pub(crate) fn unlock(&mut self, marker: &str) {
        let history = self.of(marker);
        (history.record, history.unlocked_at) = (None, Some(now()));
    }
}

/// A section that runs until this is dropped.
pub(crate) struct JobRun {
    world: Rc<World>,
    client: usize,
    /// Of the job's lock.
    token: String,
    started: Duration,
    request: Request,
}

#[derive(Clone)]
struct Request {
    job: Job,
    marker: Marker,
    asked: Duration,
}

/// A section that has returned `Ok` at this time.
pub(crate) struct Success(Request, Duration);

impl JobRun {
    pub(crate) fn start(
        world: &Rc<World>,
        client: usize,
        job: &Job,
        asked: Duration,
        handle: &RunHandle,
    ) -> Self {
        let decided = if job.until_success {
            now()
        } else {
            world.jobs.borrow_mut().note_acquisition(client, handle)
        };
        let marker = job.marker_of(world, client, (asked, decided), handle);
        let job = job.clone();
        let name = &marker.name;
        world.tell(format_args!("c{client} runs {name}"));
        let mut jobs = world.jobs.borrow_mut();
        let history = jobs.of(name);
        match history.record.as_ref().map(|record| record.excuse(world)) {
            Some(None) => world.breaks(format!("S25: c{client} runs {name} a second time")),
            Some(Some(excuse)) => world.saw(excuse),
            None if history.unlocked_at.is_some() => world.saw("a job ran again after an unlock"),
            None if history.has_started => world.saw("a job ran again after a failure"),
            None => {}
        }
        history.has_started = true;
        let acquired = history
            .committed_from
            .get(&client)
            .map_or(decided, |sent| decided.min(*sent));
        drop(jobs);
        let view = world.view(client, job.lock.ttl);
        // The marker is read, and then perhaps acquired and committed.
        let read = now().saturating_sub(3 * world.setting.marker_timeout());
        let read = asked.max(read.min(decided));
        for master in &world.masters {
            if master.always(name, read, now(), is_committed)
                && view.is_reachable(master, read, now())
            {
                let master = master.index;
                world.breaks(format!(
                    "S25: c{client} runs {name}, though m{master} has its marker"
                ));
            }
        }
        let is_pending = |master: &Master| {
            master.always(name, now(), now(), |tokens| {
                !tokens.is_empty() && !is_committed(tokens)
            }) && view.is_prompt(master, read, now())
        };
        if let Some(quorum) = world.quorum(is_pending) {
            world.breaks(format!(
                "S25: c{client} runs {name}, which is still pending on masters {quorum:?}"
            ));
        }
        let request = Request { job, marker, asked };
        if !request.job.until_success {
            // If its commit is late, the marker's life counts from its acquisition.
            let written = acquired.min(now().saturating_sub(request.job.lock.ttl));
            request.count(world, asked.max(written));
        }
        Self {
            world: world.clone(),
            client,
            token: handle.token().to_owned(),
            started: now(),
            request,
        }
    }

    pub(crate) fn succeed(self) -> Success {
        let mut jobs = self.world.jobs.borrow_mut();
        jobs.of(&self.request.marker.name).has_succeeded = true;
        Success(self.request.clone(), now())
    }

    /// A master that restarted without the job's lock has the marker two timeouts after it has the
    /// lock again, if it answers. An old pending value that came back with its data can be in the way.
    fn check_restored(&self, master: &Master) -> Option<()> {
        let world = &self.world;
        let Request { job, marker, .. } = &self.request;
        let restarted = master.lost_data_at.get().filter(|at| *at > self.started)?;
        let mut jobs = world.jobs.borrow_mut();
        let record = jobs.of(&marker.name).record.as_ref()?;
        let repaired = master.first_holds(&job.lock.resource, &self.token, restarted)?;
        let view = world.view(self.client, job.lock.ttl).over(Set::Library);
        let due = repaired + 2 * view.timeout();
        let expires = self.request.needed_until(world, record.expires);
        if repaired > restarted && due < now().min(expires) && view.is_steady(master, repaired, due)
        {
            world.saw("a marker came back with its job's lock");
            if master.always(&marker.name, repaired, due, |tokens| tokens.is_empty()) {
                let name = &marker.name;
                let master = master.index;
                world.breaks(format!(
                    "S25: m{master} has the lock since {repaired:?}, but not {name}"
                ));
            }
        }
        Some(())
    }
}

impl Drop for JobRun {
    fn drop(&mut self) {
        if !self.request.job.until_success {
            for master in &self.world.masters {
                self.check_restored(master);
            }
        }
    }
}

impl Success {
    pub(crate) fn returned(self, world: &World) {
        let Self(request, succeeded) = self;
        world.saw("a job ran");
        if request.job.until_success {
            // Copies that a reader has restored count towards the quorum. They expire earlier, by
            // up to three timeouts.
            let timeout = world.setting.timeout(request.job.lock.ttl);
            request.count(world, succeeded.saturating_sub(3 * timeout));
        }
    }
}

impl Request {
    /// The run counts from now on. Its marker was written no earlier than `written`.
    fn count(&self, world: &World, written: Duration) {
        let name = &self.marker.name;
        let asked = self.asked;
        let mut jobs = world.jobs.borrow_mut();
        let history = jobs.of(name);
        if history.unlocked_at >= Some(asked) {
            return;
        }
        let expires = match self.job.schedule {
            // A master's clock may run fast.
            Schedule::Named { remember_for, .. } => written + remember_for * 99 / 100 - 2 * TICK,
            Schedule::Every(_) => Duration::MAX,
        };
        let end = self.needed_until(world, expires);
        let has_marker = |master: &Master| {
            end <= now()
                || master.lost_data_at.get() >= Some(asked)
                || master.always(name, end, end, |tokens| !tokens.is_empty())
        };
        match world.quorum(has_marker) {
            Some(masters) => {
                history.record = Some(Record {
                    asked,
                    expires,
                    masters,
                })
            }
            None => world.breaks(format!("S25: no quorum has {name} until {end:?}")),
        }
    }

    /// A period never runs again, so its marker must last for as long as any client competes for
    /// it.
    fn needed_until(&self, world: &World, expires: Duration) -> Duration {
        match (&self.job.schedule, self.marker.period_start) {
            (Schedule::Every(period), Some(start)) => {
                let clocks = (0..world.setting.clients).map(|client| wall_time(client, ms(0)));
                (start + *period * 3 / 2).saturating_sub(clocks.min().expect("there is one"))
            }
            _ => expires,
        }
    }
}

/// A request has returned `AlreadyRan`.
pub(crate) fn skipped(world: &World, client: usize, job: &Job, asked: Duration) {
    world.saw("a run was skipped");
    let view = world.view(client, job.lock.ttl);
    let mut jobs = world.jobs.borrow_mut();
    let markers = job.markers(client, asked);
    let mut done = Vec::new();
    let mut has_run = false;
    for marker in &markers {
        jobs.of(&marker.name);
        let is_starting = jobs.was_starting(&jobs.by_marker[&marker.name]);
        let history = jobs.of(&marker.name);
        history.was_skipped_early |= is_starting;
        let counts = history.has_succeeded || history.has_started && !job.until_success;
        has_run |= counts;
        if counts || is_starting && !job.until_success {
            done.push(marker);
        }
    }
    let untrue = unexcused(world, "P4", |exempt| {
        let is_true = has_run || exempt.excuse(Exemption::RunAboutToStart, !done.is_empty());
        (!is_true).then_some(())
    });
    if untrue.is_some() {
        let name = &markers[0].name;
        let mode = if job.until_success {
            "succeeded"
        } else {
            "started"
        };
        return world.breaks(format!(
            "S25: c{client} skipped {name}, but no run has {mode}"
        ));
    }
    let name = &done[0].name;
    view.applied(TRUE_SKIP, Duration::ZERO, now());
    let lacks =
        |master: &Master, name| master.always(name, asked, now(), |tokens| !is_committed(tokens));
    if done.iter().all(|marker| {
        world
            .masters
            .iter()
            .all(|master| lacks(master, &marker.name))
    }) {
        world.breaks(format!(
            "S25: c{client} skipped {name}, but no master has its marker"
        ));
    }
    if world.quorum(|master| lacks(master, name)).is_some() {
        world.saw("a run was skipped for a minority of markers");
    }
    if let Some(record) = &jobs.of(name).record
        && record.excuse(world).is_none()
    {
        view.applied(NO_REPEAT, record.asked, now());
    }
}

fn is_committed(tokens: &[&[u8]]) -> bool {
    tokens.iter().any(|token| token.ends_with(b"-kept"))
}
