//! Notices that a fixed address leads to several unrelated servers, by comparing handshakes.

use std::sync::Arc;

use super::Info;
use crate::core::{Age, Moment};

pub(crate) const UNRELATED_SERVERS_WARNING: &str = "its address leads to several unrelated servers, so locks can be lost or \
    get two holders: unless the address has just moved, give each server a name of its own (Compose stacks on one network \
    share the names of their services)";

/// What one handshake has shown of a primary that never was a replica.
#[derive(Clone)]
pub(super) struct OriginalPrimary {
    run_id: Arc<str>,
    /// When `INFO` was requested. The server was running at this time or later.
    asked: Moment,
    uptime: Age,
}

impl OriginalPrimary {
    /// `info` was requested at `asked`, and had arrived by `now`.
    pub(super) fn of(info: &Info, asked: Moment, now: Moment) -> Option<Self> {
        Some(Self {
            run_id: info.original_primary_id()?,
            asked,
            uptime: Age::reported(info.uptime?, now),
        })
    }

    /// Whether these are two servers that ran at the same time, which rules out a restart.
    pub(super) fn ran_beside(&self, other: &Self, now: Moment) -> bool {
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
