//! One master: what it remembers, and what it does with a request.

use crate::core::Vote;

use super::count::Count;
use super::request::Kind;
use crate::main_model::event::{Event, Events};
use crate::main_model::setting::{Mutation, PERMITS, Setting};

/// How many clients there may be.
const MOST_CLIENTS: usize = 3;

/// What a client sets a key to: which client's which round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Token {
    pub(crate) client: u8,
    pub(crate) round: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Key {
    /// The round of the client that has it.
    pub(crate) round: u8,
    /// In how many ticks it expires.
    pub(crate) left: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Master {
    /// What each client has of the lock's key: one of them all of it, or some a share.
    pub(crate) keys: [Option<Key>; MOST_CLIENTS],
    /// What its counter says, if there is one.
    pub(crate) count: Option<Count>,
    /// The counter is of another generation: it may be older than it was.
    pub(crate) is_old: bool,
    /// In how many ticks the counter expires; 0 is never.
    pub(crate) count_left: u8,
    /// By how many ticks its clock is behind the one that is furthest ahead.
    pub(crate) behind: u8,
    /// For how many ticks it has no vote, since it lost its memory.
    pub(crate) young: u8,
    /// Its clock has jumped ahead; it does so once.
    pub(crate) jumped: bool,
}

impl Master {
    pub(crate) fn holds(&self, token: Token) -> bool {
        self.keys[usize::from(token.client)].is_some_and(|key| key.round == token.round)
    }

    /// Whether anybody has the lock's key.
    pub(crate) fn has_key(&self) -> bool {
        self.keys != [None; MOST_CLIENTS]
    }

    /// Whether a client is refused, because of those that have the key.
    fn refuses<const C: usize>(&self, client: usize, setting: &Setting<C>) -> bool {
        let mut owners = (0..C).filter(|owner| self.keys[*owner].is_some());
        if setting.is(Mutation::PermitsCounted) {
            return owners.count() >= PERMITS;
        }
        let ignores_shares = setting.shares[client] || setting.is(Mutation::SharesApart);
        owners.any(|owner| !setting.shares[owner] || !ignores_shares)
    }

    /// Executes a command with this token and TTL.
    pub(crate) fn execute<const C: usize>(
        &mut self,
        kind: Kind,
        token: Token,
        ttl: u8,
        setting: &Setting<C>,
        events: &mut Events,
    ) -> Vote {
        let client = usize::from(token.client);
        let is_exempt = setting.shares[client] && setting.is(Mutation::YoungShares);
        let key = Some(Key {
            round: token.round,
            left: ttl,
        });
        let own = self.keys[client];
        let longer = own.max(key);
        match kind {
            Kind::Take if self.young > 0 && !is_exempt => {
                events.add(Event::QuarantineRefused);
                return Vote::Absent;
            }
            Kind::Take | Kind::Reseed if self.refuses(client, setting) => return Vote::No,
            // Who shares the lock may have its share already.
            Kind::Take | Kind::Reseed => {
                let is_same = own.is_none_or(|own| own.round == token.round);
                assert!(is_same, "a client has one share at a time");
                if kind == Kind::Reseed {
                    events.add(Event::Reseeded);
                }
                self.keys[client] = if setting.is(Mutation::GivenBackShortens) {
                    key
                } else {
                    longer
                };
            }
            _ if !self.holds(token) => return Vote::No,
            // Never to less than it has (S10).
            Kind::Extend => self.keys[client] = longer,
            Kind::Release => self.keys[client] = None,
            Kind::Raise => {}
        }
        Vote::Yes
    }

    /// Counts a grant, as `take_fenced.lua` does.
    pub(crate) fn count_grant<const C: usize>(&mut self, setting: &Setting<C>) {
        let count = match self.count {
            Some(count) if self.is_untrusted(setting) => {
                let seeded = Count::seeded(self.behind);
                count.after(1).higher(seeded)
            }
            Some(count) => count.after(1),
            None if setting.is(Mutation::NoSeed) => Count::unseeded(),
            None => Count::seeded(self.behind),
        };
        self.keep(count, setting);
    }

    /// Whether its counter may be older than it was.
    pub(crate) fn is_untrusted<const C: usize>(&self, setting: &Setting<C>) -> bool {
        self.is_old && !setting.is(Mutation::OldCounted)
    }

    /// Raises the counter, as `raise.lua` does where the key has the token: not if
    /// it is higher, or of another generation.
    pub(crate) fn raise<const C: usize>(&mut self, count: Count, setting: &Setting<C>) -> Vote {
        if self.is_untrusted(setting) {
            return Vote::No;
        }
        if self.is_above(count) && !setting.is(Mutation::RaisedAbove) {
            return Vote::No;
        }
        if !self.knows(count) {
            self.keep(count, setting);
        }
        Vote::Yes
    }

    fn is_above(&self, count: Count) -> bool {
        self.count.is_some_and(|own| own.value() > count.value())
    }

    fn keep<const C: usize>(&mut self, count: Count, setting: &Setting<C>) {
        self.count = Some(count);
        self.is_old = false;
        self.count_left = setting.counter_life;
    }

    /// Whether its count is at least that.
    pub(crate) fn knows(&self, count: Count) -> bool {
        self.count.is_some_and(|own| own.value() >= count.value())
    }

    pub(crate) fn tick(&mut self) {
        self.age_keys();
        self.age_counter();
        self.young = self.young.saturating_sub(1);
    }

    /// Its clock is a tick further: what it stores expires a tick earlier. What
    /// it says of its age comes from how long it has been up.
    pub(crate) fn jump(&mut self) {
        self.jumped = true;
        self.age_keys();
    }

    fn age_keys(&mut self) {
        for key in &mut self.keys {
            *key = key.and_then(|Key { round, left }| {
                let left = left - 1;
                (left > 0).then_some(Key { round, left })
            });
        }
    }

    fn age_counter(&mut self) {
        if self.count_left > 0 {
            self.count_left -= 1;
            if self.count_left == 0 {
                self.count = None;
                self.is_old = false;
            }
        }
    }

    /// It is up again at once, without its memory.
    pub(crate) fn crash(&mut self, quarantine: u8) {
        self.keys = Default::default();
        self.count = None;
        self.is_old = false;
        self.count_left = 0;
        self.young = quarantine;
    }

    /// It is up again at once, with an older counter.
    pub(crate) fn revert(&mut self, to: Count, keeps_key: bool, quarantine: u8) {
        if !keeps_key {
            self.keys = Default::default();
        }
        self.count = Some(to);
        self.is_old = true;
        self.young = quarantine;
    }
}
