//! Decides when a connection checks its address again while the primary lacks a replica (S13). That
//! replica may have been promoted long before the address moves to it. There is no I/O.

use std::time::Duration;

use tokio::time::Instant;

use crate::master::redis::voter::Replicas;
use crate::settings::timing::{
    ADDRESS_RECHECKS_END_AFTER, FIRST_ADDRESS_RECHECK_INTERVAL, FLEET_RECHECKS_PER_SECOND,
    LAST_ADDRESS_RECHECK_INTERVAL,
};

/// The interval between two checks is the time since the loss, divided by this number.
const INTERVAL_DIVISOR: u32 = 10;

/// For how long the primary has lacked a replica.
#[derive(Clone, Default)]
pub(super) struct Absence {
    last_count: Replicas,
    /// When a count first showed the latest loss. `None` while all replicas are live.
    since: Option<Instant>,
}

impl Absence {
    /// Records a count that has `found` these replicas, of all that the client has ever `seen`.
    pub(super) fn record_count(&mut self, now: Instant, found: &Replicas, seen: &Replicas) {
        if !found.lack_one_of(seen) {
            self.since = None;
        } else if self.since.is_none() || found.lack_one_of(&self.last_count) {
            self.since = Some(now);
        }
        self.last_count.clone_from(found);
    }

    /// When the next check is due, if any. Each of the server's `connections` may belong to a client
    /// that checks too. `jitter` is from 0 to 1, and spreads the checks of such a fleet.
    pub(super) fn next_check(
        &self,
        last_check: Option<Instant>,
        connections: u64,
        jitter: f64,
    ) -> Option<Instant> {
        let since = self.since?;
        let last_check = last_check.map_or(since, |last| last.max(since));
        let alone = ((last_check - since) / INTERVAL_DIVISOR).clamp(
            FIRST_ADDRESS_RECHECK_INTERVAL,
            LAST_ADDRESS_RECHECK_INTERVAL,
        );
        let connections = u32::try_from(connections).unwrap_or(u32::MAX);
        let in_fleet = Duration::from_secs(1) / FLEET_RECHECKS_PER_SECOND * connections;
        let due = last_check + alone.max(in_fleet.mul_f64(0.5 + jitter));
        (due - since <= ADDRESS_RECHECKS_END_AFTER).then_some(due)
    }
}

#[cfg(test)]
mod tests {
    use std::iter::successors;

    use super::*;

    fn live(names: &[&str]) -> Replicas {
        Replicas {
            listed: names.len() as u64,
            lines: names.iter().map(|name| ((*name).into(), true)).collect(),
        }
    }

    /// The seconds after the loss of a replica at which one client checks.
    fn checks(connections: u64, jitter: f64) -> Vec<f64> {
        let (lost, mut absence) = (Instant::now(), Absence::default());
        absence.record_count(lost, &live(&[]), &live(&["a"]));
        let next = |last| absence.next_check(last, connections, jitter);
        successors(next(None), |last| next(Some(*last)))
            .map(|time| (time - lost).as_secs_f64())
            .collect()
    }

    #[test]
    fn s13_checks_get_rarer_but_stay_within_the_overlap_for_an_hour() {
        for (connections, jitter) in [(0, 0.0), (2, 1.0), (160, 0.0), (160, 1.0)] {
            let checks = checks(connections, jitter);
            let gaps: Vec<f64> = checks.windows(2).map(|two| two[1] - two[0]).collect();
            assert!(gaps.is_sorted_by(|a, b| *a <= b + 1e-6));
            assert!(gaps.iter().all(|gap| *gap <= 12.0 + 1e-6));
            assert!((3_588.0..=3_600.0).contains(checks.last().unwrap()));
        }
    }

    #[test]
    fn p5_a_fleet_of_any_size_checks_about_20_times_a_second_at_most() {
        for clients in [64, 240, 1_000, 5_000] {
            let mut in_ten_seconds = [0; 361];
            for client in 0..clients {
                for time in checks(clients, client as f64 / clients as f64) {
                    in_ten_seconds[time as usize / 10] += 1;
                }
            }
            let (most, all) = (in_ten_seconds.iter().max(), in_ten_seconds.iter().sum());
            assert!(most <= Some(&320), "{clients}: {most:?}");
            assert!((1..=23 * 3_600).contains(&all), "{clients}: {all}");
        }
        assert_eq!(checks(u64::MAX, 1.0), [0.0; 0]);
    }

    #[test]
    fn checks_end_when_all_replicas_are_back_and_each_loss_starts_another_hour() {
        let (start, mut absence) = (Instant::now(), Absence::default());
        for (minute, found, is_checked) in [
            (0, &["a", "b"][..], false),
            (1, &["a"], true),
            (2, &["a", "b"], false),
            (3, &["a", "c"], true),
            (62, &["a", "c"], true),
            (64, &["a", "c"], false),
            (65, &["c"], true),
        ] {
            let now = start + Duration::from_secs(60 * minute);
            absence.record_count(now, &live(found), &live(&["a", "b"]));
            let next = absence.next_check(Some(now), 2, 0.5);
            assert_eq!(next.is_some(), is_checked, "minute {minute}");
        }
    }
}
