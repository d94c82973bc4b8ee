//! The history of all leases, and their safety checks: exclusion, deadlines, the quarantine,
//! fencing tokens, permits and minimum holds.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;
use std::time::Duration;

use redquorum::{LeaseHandle, LossReason};

use super::progress::holding;
use super::progress::results::Released;
use super::{drain, loss, reserved, tickets};
use crate::engine::clock::{TICK, ms, now};
use crate::engine::faults::Event;
use crate::engine::master::Master;
use crate::engine::server::text;
use crate::engine::world::World;
use crate::workload::lock_spec::{Kind, LockSpec};
use crate::workload::setting::Planted;

/// The leases that clients rely on, the history of their tokens, and the first broken promise.
#[derive(Default)]
pub(crate) struct LeaseHistory {
    holdings: Vec<Holding>,
    /// When each token was granted.
    tokens: HashMap<Vec<u8>, Duration>,
    /// The latest fencing token of each resource.
    fences: HashMap<String, u64>,
    /// Until when nobody is to get a lock, by its minimum hold.
    stay: BTreeMap<String, Duration>,
    /// On which masters each token was released, since when they can't have it any more, and
    /// for which key it was used.
    released: HashMap<Vec<u8>, BTreeMap<usize, Duration>>,
    keys: HashMap<Vec<u8>, Vec<u8>>,
    /// The masters and tokens whose release has left a minimum hold. It has another value, so a
    /// repeated release does not end it.
    kept: BTreeSet<(usize, Vec<u8>)>,
    /// The masters and tokens whose last extension was answered with an error. It may be resent,
    /// even behind a release (S7).
    refused: BTreeSet<(usize, Vec<u8>)>,
    /// The client of each process that is alive, by the name with which its tokens begin.
    processes: HashMap<String, usize>,
    dead: BTreeSet<String>,
    /// The keys that processes held when they ended.
    abandoned: Vec<String>,
    /// The tokens that were given to `unlock`.
    unlocked: BTreeSet<Vec<u8>>,
    /// The values that other clients than their writer may release. Those releases have no order
    /// with the writes.
    released_by_others: BTreeSet<Vec<u8>>,
    broken: Option<String>,
}

struct Holding {
    handle: LeaseHandle,
    /// As the client saw it last.
    lease: Lease,
    /// Until it is lost.
    auto_extends: bool,
}

/// One lease of a lock, from a grant or extension to its deadline, in the time of the simulation.
#[derive(Clone)]
pub(crate) struct Lease {
    pub(crate) client: usize,
    pub(crate) key: String,
    pub(crate) token: String,
    pub(crate) ttl: Duration,
    pub(crate) is_shared: bool,
    /// When the holder learned of it.
    pub(crate) since: Duration,
    pub(crate) until: Duration,
}

impl Lease {
    /// When its round began, given the default drift.
    pub(crate) fn start(&self) -> Duration {
        (self.until + self.ttl / 100 + ms(2)).saturating_sub(self.ttl)
    }
}

impl Holding {
    fn told(&self) -> String {
        let Lease {
            client,
            token,
            until,
            is_shared,
            ..
        } = &self.lease;
        let share = if *is_shared { " a share" } else { "" };
        format!("client {client} with{share} {token} until {until:?}")
    }
}

/// A lease that is relied on, until this is dropped.
pub(crate) struct Relied {
    world: Rc<World>,
    token: String,
}

impl Relied {
    /// A client was granted a lock, and relies on it from now on.
    pub(crate) fn on(
        world: &Rc<World>,
        client: usize,
        spec: &LockSpec,
        handle: LeaseHandle,
    ) -> Self {
        let lease = Lease {
            client,
            key: text(handle.resource()),
            token: handle.token().to_owned(),
            ttl: spec.ttl,
            is_shared: spec.kind == Kind::Shared,
            since: now(),
            until: now() + handle.remaining(),
        };
        check_min_validity(world, &lease);
        if spec.kind == Kind::Fenced {
            check_fence(
                world,
                &lease.key,
                handle.fencing_token().expect("it is fenced"),
            );
        }
        if world.setting.planted == Planted::ForgottenHandle {
            std::mem::forget(handle.clone());
        }
        tickets::granted(world, &lease);
        drain::granted(world, &lease);
        reserved::granted(world, &lease);
        world.leases.borrow_mut().grant(spec, lease.clone(), handle);
        check_deadline(world, &lease);
        world.event(Event::Grant, client);
        Self {
            world: world.clone(),
            token: lease.token,
        }
    }
}

impl Drop for Relied {
    fn drop(&mut self) {
        let holding = {
            let holdings = &mut self.world.leases.borrow_mut().holdings;
            let index = holdings
                .iter()
                .position(|holding| holding.lease.token == self.token);
            holdings.remove(index.expect("it was granted"))
        };
        // The clock of a process that is being killed can't be read.
        if holding.auto_extends
            && tokio::runtime::Handle::try_current().is_ok()
            && let Some(reason) = holding.handle.loss()
        {
            holding::lost(&self.world, &holding.lease, &reason);
        }
        let Lease {
            client,
            key,
            token,
            ttl,
            ..
        } = holding.lease;
        let at = now();
        let mut given_up = self.world.given_up[client].borrow_mut();
        given_up.push((Released { key, token, at }, ttl));
    }
}

/// Sees how the leases of a client are: by its clock, so in its runtime.
pub(crate) fn look(world: &World, client: usize) {
    let count = world.leases.borrow().holdings.len();
    for index in 0..count {
        let mut leases = world.leases.borrow_mut();
        let holding = &mut leases.holdings[index];
        if holding.lease.client != client || holding.lease.until.is_zero() {
            continue;
        }
        let remaining = holding.handle.remaining();
        if now() + remaining == holding.lease.until {
            continue;
        }
        let before = holding.lease.clone();
        let auto_extends = holding.auto_extends;
        if remaining.is_zero() {
            let reason = holding.handle.loss().unwrap_or(LossReason::Expired);
            (holding.lease.until, holding.auto_extends) = (Duration::ZERO, false);
            let handle = holding.handle.clone();
            drop(leases);
            if auto_extends {
                holding::lost(world, &before, &reason);
            }
            if auto_extends && reason == LossReason::Expired {
                loss::check_faults(world, &before, &handle);
            }
        } else {
            (holding.lease.since, holding.lease.until) = (now(), now() + remaining);
            let lease = holding.lease.clone();
            leases.check_exclusion();
            drop(leases);
            check_deadline(world, &lease);
            world.event(Event::Extension, client);
            if auto_extends {
                holding::extended(world, before);
            }
        }
    }
}

/// S2: a holder or a job starts with more than `min_validity`.
fn check_min_validity(world: &World, lease: &Lease) {
    let (left, least) = (lease.until - lease.since, world.setting.min_validity);
    if least.is_zero() {
        return;
    }
    world.saw("a lock had its minimum validity");
    if left <= least {
        world.breaks(format!("S2: {} began with only {left:?}", lease.key));
    }
}

/// S2: the keys of a quorum last as long as the lease, unless their masters have lost them.
fn check_deadline(world: &World, lease: &Lease) {
    let Lease {
        key, token, until, ..
    } = lease;
    let asked = now().saturating_sub(world.setting.longest_ttl());
    let end = until.saturating_sub(TICK);
    if world
        .quorum(|master| {
            master.lost_data_at.get() >= Some(asked) || master.holds(key, token, end, end)
        })
        .is_none()
        && end > now()
    {
        world.breaks(format!(
            "S2: the lease of {key} ({token}) outlasts its keys"
        ));
    }
}

/// S13: a lock that was requested at `asked` is on a quorum even without the masters that have been
/// in quarantine since.
pub(crate) fn check_quarantine(world: &World, handle: &LeaseHandle, asked: Duration) {
    let key = text(handle.resource());
    let token = handle.token();
    // A master's clock may run fast.
    let quarantine = |master: &Master| (world.setting.longest_ttl() + master.overlap()) * 98 / 100;
    let quorum = world.quorum(|master| match master.lost_data_at.get() {
        Some(lost) if lost >= asked => true,
        Some(lost) if now() + master.startup.get() < lost + quarantine(master) => false,
        _ => master.holds(&key, token, now(), now()),
    });
    if quorum.is_none() {
        world.breaks(format!(
            "S13: {key} ({token}) was granted by a master in quarantine"
        ));
    }
}

/// S16: fencing tokens increase. After a loss of data, that needs clocks that differ by less than
/// the quarantine.
fn check_fence(world: &World, key: &str, fence: u64) {
    let applies = world.setting.clock_spread() < world.setting.longest_ttl() * 9 / 10
        || world
            .masters
            .iter()
            .all(|master| master.lost_data_at.get().is_none());
    let before = world
        .leases
        .borrow_mut()
        .fences
        .insert(key.to_owned(), fence);
    if let Some(before) = before.filter(|_| applies) {
        world.saw("fencing tokens were compared");
        if fence <= before {
            world.breaks(format!(
                "S16: the fencing token of {key} went from {before} to {fence}"
            ));
        }
    }
}

impl LeaseHistory {
    fn grant(&mut self, spec: &LockSpec, lease: Lease, handle: LeaseHandle) {
        let Lease { key, token, .. } = &lease;
        if self
            .tokens
            .insert(token.clone().into_bytes(), now())
            .is_some()
        {
            self.breaks(format!("S4: the token {token} was used twice"));
        }
        self.processes
            .insert(process(token).to_owned(), lease.client);
        if let Kind::OneOf(permits) = spec.kind
            && handle.permit().is_none_or(|number| number >= permits)
        {
            self.breaks(format!("S18: {key} is none of {permits} permits"));
        }
        if self.stay.get(key).is_some_and(|until| now() < *until) {
            self.breaks(format!("{key} was given away before its minimum hold"));
        }
        if !spec.min_hold.is_zero() {
            // It counts from when the lock was asked for.
            let stays = (lease.until + spec.min_hold).saturating_sub(spec.ttl);
            self.stay.insert(key.clone(), stays);
        }
        self.holdings.push(Holding {
            handle,
            lease,
            auto_extends: spec.auto_extend,
        });
        self.check_exclusion();
    }

    pub(crate) fn was_granted_before(&self, token: &[u8], time: Duration) -> bool {
        self.tokens
            .get(token)
            .is_some_and(|granted| *granted < time)
    }

    /// No two valid leases of one resource, unless they share it.
    fn check_exclusion(&mut self) {
        let mut valid: BTreeMap<&str, &Holding> = BTreeMap::new();
        for holding in self
            .holdings
            .iter()
            .filter(|holding| holding.lease.until > now())
        {
            let key = &holding.lease.key;
            let other = valid.insert(key, holding);
            if let Some(other) =
                other.filter(|other| !(other.lease.is_shared && holding.lease.is_shared))
            {
                return self.breaks(format!(
                    "two holders of {key}: {}, {}",
                    other.told(),
                    holding.told()
                ));
            }
        }
    }

    /// A master has executed the taking or extending of a token. Returns whether it has executed a
    /// release before.
    pub(crate) fn renewed(&mut self, master: usize, key: &[u8], token: &[u8]) -> bool {
        let before = self.keys.insert(token.to_vec(), key.to_vec());
        if before.is_some_and(|before| before != key) {
            self.breaks(format!(
                "S4: the token {} was used for two keys",
                text(token)
            ));
        }
        let on = self.released.get_mut(token);
        let Some(until) = on.and_then(|on| on.get_mut(&master)) else {
            return false;
        };
        // The master may have the token again.
        *until = Duration::MAX;
        true
    }

    /// A master has answered the extension of a token. Returns whether it was resent after an
    /// error.
    pub(crate) fn extended(&mut self, master: usize, token: &[u8], is_refused: bool) -> bool {
        let extension = (master, token.to_vec());
        let is_resent = self.refused.remove(&extension);
        if is_refused {
            self.refused.insert(extension);
        }
        is_resent
    }

    /// A master has executed the release of a token, which it has until then; says whether it had
    /// before.
    pub(crate) fn released(&mut self, master: usize, token: &[u8], until: Duration) -> bool {
        if self.released_by_others.contains(token) {
            return false;
        }
        let is_kept = self.kept.contains(&(master, token.to_vec()));
        let until = if is_kept { Duration::MAX } else { until };
        let on = self.released.entry(token.to_vec()).or_default();
        let before = on.get(&master).copied();
        on.insert(master, before.unwrap_or(until).min(until));
        before.is_some()
    }

    /// A master has replaced the token by a minimum hold.
    pub(crate) fn kept(&mut self, master: usize, token: &[u8]) {
        self.kept.insert((master, token.to_vec()));
    }

    /// So many masters are said to have had the token for the lock at this time or later.
    pub(crate) fn named(
        &mut self,
        resource: &str,
        token: &str,
        masters: (usize, usize),
        at: Duration,
    ) {
        let (quorum, all) = masters;
        // It may have been released, and stay taken.
        let token = token.trim_end_matches("-kept");
        let key = self.keys.get(token.as_bytes());
        let released = self.released.get(token.as_bytes()).into_iter().flatten();
        let without = released.filter(|(_, until)| **until < at).count();
        if key.is_none_or(|key| key != resource.as_bytes()) || all - without < quorum {
            self.breaks(format!(
                "{token} is named as a holder of {resource}, and can't be"
            ));
        }
    }

    pub(crate) fn breaks(&mut self, promise: impl Into<String>) {
        self.broken.get_or_insert_with(|| promise.into());
    }

    pub(crate) fn broken(&self) -> Option<&str> {
        self.broken.as_deref()
    }
}

/// Processes, and what `unlock` does to their locks.
impl LeaseHistory {
    pub(crate) fn exited(&mut self, client: usize, held: impl Iterator<Item = String>) {
        let ended = self.processes.extract_if(|_, of| *of == client);
        self.dead.extend(ended.map(|(name, _)| name));
        self.abandoned.extend(held);
    }

    pub(crate) fn is_of(&self, client: usize, token: &str) -> bool {
        self.processes.get(process(token)) == Some(&client)
    }

    pub(crate) fn is_dead(&self, token: &str) -> bool {
        self.dead.contains(process(token))
    }

    pub(crate) fn take_abandoned(&mut self) -> Option<String> {
        self.abandoned.pop()
    }

    /// The keys whose minimum hold lasts.
    pub(crate) fn minimum_holds(&self) -> impl Iterator<Item = &String> {
        let lasting = self.stay.iter().filter(|(_, until)| **until > now());
        lasting.map(|(key, _)| key)
    }

    pub(crate) fn valid_leases(&self) -> impl Iterator<Item = &Lease> {
        let leases = self.holdings.iter().map(|holding| &holding.lease);
        leases.filter(|lease| lease.until > now())
    }

    /// Ends all promises to this holder, and to no other. Call it before `unlock` sends anything.
    pub(crate) fn unlock(&mut self, key: &str, token: &str) {
        self.unlocked.insert(token.into());
        self.allow_release_by_others(token);
        self.stay.remove(key);
        for holding in &mut self.holdings {
            if holding.lease.token == token {
                (holding.lease.until, holding.auto_extends) = (Duration::ZERO, false);
            }
        }
    }

    pub(crate) fn allow_release_by_others(&mut self, value: &str) {
        self.released_by_others.insert(value.into());
    }

    pub(crate) fn is_unlocked(&self, token: &str) -> bool {
        self.unlocked.contains(token.as_bytes())
    }
}

fn process(token: &str) -> &str {
    let digits = token.rsplit_once(':').map_or(token, |(_, digits)| digits);
    &digits[..12]
}
