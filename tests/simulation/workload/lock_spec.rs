//! The specification of the lock that a task requests: its resource, kind, TTL and options.

use std::time::Duration;

use redquorum::{Guard, LockError, Request};
use redquorum_test_support::rng::Rng;

use super::setting::{Planted, Setting};

#[derive(Clone, Debug)]
pub(crate) struct LockSpec {
    pub(crate) resource: String,
    pub(crate) kind: Kind,
    pub(crate) ttl: Duration,
    /// For how long nobody else gets the lock, even if it is released before.
    pub(crate) min_hold: Duration,
    pub(crate) auto_extend: bool,
    /// The request sets neither a TTL nor `auto_extend`. `ttl` is then the builder's.
    pub(crate) has_default_ttl: bool,
    pub(crate) fail_if_busy: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Alone,
    Fenced,
    Shared,
    /// One of so many permits.
    OneOf(usize),
}

impl Kind {
    pub(crate) async fn acquire(self, request: Request) -> Result<Guard, LockError> {
        match self {
            Self::Alone => request.await,
            Self::Fenced => request.fenced().await.map(Guard::from),
            Self::Shared => request.shared().await,
            Self::OneOf(permits) => request.one_of(permits).await.map(Guard::from),
        }
    }

    /// The round trips of an attempt at a free lock.
    pub(crate) fn trips(self) -> u32 {
        match self {
            Self::Alone | Self::Shared => 1,
            Self::Fenced | Self::OneOf(_) => 2,
        }
    }
}

impl LockSpec {
    pub(crate) fn any(dice: &mut Rng, setting: &Setting) -> Self {
        let resource = format!("r{}", dice.index(setting.resources));
        let ttl = *dice.pick(&setting.ttls);
        let permits = Kind::OneOf(setting.permits);
        let kind = *dice.pick(&[
            Kind::Alone,
            Kind::Alone,
            Kind::Fenced,
            Kind::Shared,
            permits,
        ]);
        // Only two fenced locks in a row, on different quorums, can show a missing raise.
        let kind = match setting.planted {
            Planted::NoRaise => Kind::Fenced,
            _ => kind,
        };
        let mut spec = Self::of(resource, kind, ttl);
        if kind != Kind::Shared && dice.chance(20) {
            spec.min_hold = dice.millis(0, ttl.as_millis().min(1000) as u64);
        }
        spec
    }

    /// The keys of which it needs one.
    pub(crate) fn keys(&self) -> Vec<String> {
        match self.kind {
            Kind::OneOf(permits) => (0..permits)
                .map(|number| permit_key(&self.resource, number))
                .collect(),
            _ => vec![self.resource.clone()],
        }
    }

    pub(crate) fn of(resource: String, kind: Kind, ttl: Duration) -> Self {
        Self {
            resource,
            kind,
            ttl,
            min_hold: Duration::ZERO,
            auto_extend: false,
            has_default_ttl: false,
            fail_if_busy: false,
        }
    }
}

pub(crate) fn permit_key(resource: &str, number: usize) -> String {
    format!("{{{resource}}}:permit:{number}")
}
