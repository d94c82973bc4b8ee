//! Notices that a fixed address leads to several unrelated servers, by comparing handshakes (S14).
//!
//! One change of the server may be a move of the address, after which this client has a quarantine.
//! So the client goes on checking the address, and only a return to the first server means that it leads to both.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ::redis::RedisResult;

use super::{Info, MasterInfo, ServerStatus};
use crate::core::{Age, Moment};
use crate::master::redis::wire::connection::Connection;
use crate::runtime::mutex::lock;
use crate::settings::risk::Risk;

pub(crate) const UNRELATED_SERVERS_WARNING: &str = "its address leads to several unrelated servers, so locks can be lost or \
    get two holders: unless the address has just moved, give each server a name of its own (Compose stacks on one network \
    share the names of their services)";

/// After a change, so many dials in a row must reach the same server. An address that leads to two
/// servers at random passes once in a million times.
const DIALS_TO_BE_SURE: u32 = 20;

/// How many of the servers that an address has left are remembered.
const MOST_LEFT: usize = 64;

/// What the latest dials say about the server of one connection.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Standing {
    Sure,
    /// The address has led to another server a short time ago.
    InDoubt,
    /// The latest dial has reached another server, so this one gets no new locks.
    Left,
    /// The address leads to several servers, and all are refused.
    Split,
}

/// The original primaries that one address has led to.
#[derive(Default)]
pub(super) struct Arrivals {
    latest: Option<OriginalPrimary>,
    /// How many further dials must reach the latest server.
    doubts: u32,
    /// The servers that the address has left since the doubts began.
    left: Vec<Arc<str>>,
    is_split: bool,
}

impl Arrivals {
    /// Records the server that a dial has reached, which is `None` unless it is an original primary.
    /// Returns whether it has run beside the server of the dial before.
    fn record(&mut self, found: Option<&OriginalPrimary>, now: Moment) -> bool {
        let both = self.latest.as_ref().zip(found);
        let unrelated = both.filter(|(earlier, found)| earlier.ran_beside(found, now));
        let is_unrelated = unrelated.is_some();
        if let Some((earlier, found)) = unrelated {
            // A late reply may come from a server that the address had left before.
            let is_in_order = earlier.asked <= found.asked;
            self.is_split |= is_in_order && self.left.contains(&found.run_id);
            self.begin_doubts(is_in_order.then(|| earlier.run_id.clone()));
        } else if self.doubts > 1 {
            self.doubts -= 1;
        } else {
            (self.doubts, self.is_split) = (0, false);
            self.left.clear();
        }
        self.latest = found.cloned().or(self.latest.take());
        is_unrelated
    }

    fn begin_doubts(&mut self, left: Option<Arc<str>>) {
        self.doubts = DIALS_TO_BE_SURE;
        let is_new = |server: &Arc<str>| self.left.len() < MOST_LEFT && !self.left.contains(server);
        let left = left.filter(is_new);
        self.left.extend(left);
    }

    fn standing(&self, server: Option<&Arc<str>>) -> Standing {
        match self.latest.as_ref().zip(server) {
            _ if self.is_split => Standing::Split,
            Some((latest, server)) if latest.run_id != *server => Standing::Left,
            _ if self.doubts > 0 => Standing::InDoubt,
            _ => Standing::Sure,
        }
    }
}

impl MasterInfo {
    /// Records the server that a new connection has reached, whose `info` was requested at `asked`.
    /// Returns whether a fixed address has led to an unrelated one before.
    pub(super) fn record_arrival(&self, info: &Info, asked: Moment) -> bool {
        let now = self.eligibility.clock.now();
        let found = OriginalPrimary::of(info, asked, now).filter(|_| self.route.group.is_none());
        let mut arrivals = lock(&self.arrivals);
        let run_id = found.as_ref().map(|found| &found.run_id);
        if arrivals.standing(run_id) == Standing::Left && !self.eligibility.accepts(Risk::Identity)
        {
            self.has_changed_server.store(true, Relaxed);
        }
        arrivals.record(found.as_ref(), now)
    }

    /// Asks which server a trial connection has reached, and records that.
    pub(crate) async fn identify(&self, trial: &Connection) -> RedisResult<()> {
        let asked = self.eligibility.clock.now();
        self.record_arrival(&Info::ask(trial).await?, asked);
        Ok(())
    }

    /// Records that this server still answers. If the address has led to another meanwhile, both are
    /// running, although the other may have started too late for the handshakes to show that.
    pub(super) fn record_running(&self, status: &ServerStatus) {
        if self.standing(status) == Standing::Left {
            lock(&self.arrivals).begin_doubts(status.original_primary_id.clone());
        }
    }

    pub(crate) fn standing(&self, status: &ServerStatus) -> Standing {
        if !self.has_changed_server.load(Relaxed) {
            return Standing::Sure;
        }
        lock(&self.arrivals).standing(status.original_primary_id.as_ref())
    }
}

/// What one handshake has shown of a primary that never was a replica.
#[derive(Clone)]
struct OriginalPrimary {
    run_id: Arc<str>,
    /// When `INFO` was requested. The server was running at this time or later.
    asked: Moment,
    uptime: Age,
}

impl OriginalPrimary {
    /// `info` was requested at `asked`, and had arrived by `now`.
    fn of(info: &Info, asked: Moment, now: Moment) -> Option<Self> {
        Some(Self {
            run_id: info.original_primary_id()?,
            asked,
            uptime: Age::reported(info.uptime?, now),
        })
    }

    /// Whether these are two servers that ran at the same time, which rules out a restart.
    fn ran_beside(&self, other: &Self, now: Moment) -> bool {
        let started_before = |one: &Self, other: &Self| one.uptime.at(now) > now.since(other.asked);
        self.run_id != other.run_id && started_before(self, other) && started_before(other, self)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(second: u64) -> Moment {
        Moment::from_origin(Duration::from_secs(second))
    }

    fn seen(run_id: &str, second: u64, uptime: u64, is_promoted: bool) -> Option<OriginalPrimary> {
        let info = Info {
            run_id: Some(run_id.into()),
            uptime: Some(Duration::from_secs(uptime)),
            is_promoted,
            ..Info::default()
        };
        OriginalPrimary::of(&info, at(second), at(second))
    }

    #[test]
    fn s14_a_return_splits_the_address_until_enough_dials_agree() {
        use Standing::*;
        let many = "b".repeat(DIALS_TO_BE_SURE as usize);
        for (dials, expected) in [
            ("aaa".to_owned(), [Sure, Left]),
            ("abb".to_owned(), [Left, InDoubt]),
            (format!("ab{many}"), [Left, Sure]),
            (format!("ab{many}a"), [InDoubt, Left]),
            ("acb".to_owned(), [Left, InDoubt]),
            ("acba".to_owned(), [Split, Split]),
            ("aba".to_owned(), [Split, Split]),
            (format!("aba{many}"), [Split, Split]),
            (format!("abab{many}"), [Left, Sure]),
        ] {
            let mut arrivals = Arrivals::default();
            for server in dials.chars() {
                arrivals.record(seen(&server.to_string(), 100, 50, false).as_ref(), at(100));
            }
            let found = ["a", "b"].map(|server| arrivals.standing(Some(&server.into())));
            assert_eq!(found, expected, "{dials}");
        }
    }

    #[test]
    fn neither_a_reconnect_nor_a_restart_nor_a_failover_is_a_second_server() {
        let first = seen("a", 100, 50, false).unwrap();
        for (case, next, is_second) in [
            ("a reconnect", seen("a", 110, 60, false), false),
            ("a restart", seen("b", 110, 10, false), false),
            ("a failover", seen("b", 110, 60, true), false),
            ("a second server", seen("b", 110, 60, false), true),
        ] {
            let found = next.map_or([false; 2], |next| {
                [
                    first.ran_beside(&next, at(111)),
                    next.ran_beside(&first, at(111)),
                ]
            });
            assert_eq!(found, [is_second; 2], "{case}");
        }
    }
}
