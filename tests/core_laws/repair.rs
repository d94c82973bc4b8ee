//! The repair rule: what an extension sends to a master, and what the reply counts for. Each law is
//! checked for all small times.

use std::time::Duration;

use redquorum::core::{Age, ExtendReply, ExtendStep, Grant, Lease, Takeover, Vote};

use super::at_millis;

/// In milliseconds. The reply arrives `now`.
#[derive(Clone, Copy, Debug)]
struct Case {
    granted: u64,
    ends: u64,
    /// Its time and overlap.
    takeover: Option<(u64, u64)>,
    asked: u64,
    now: u64,
}

const TTL: u64 = 2;

fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    let pairs =
        |first: u64, second: u64| (0..=first).flat_map(move |a| (0..=second).map(move |b| (a, b)));
    for (now, ends) in pairs(4, 7) {
        for (granted, asked) in pairs(now, now) {
            let takeovers = pairs(now, 3).map(Some).chain([None]);
            cases.extend(takeovers.map(|takeover| Case {
                granted,
                ends,
                takeover,
                asked,
                now,
            }));
        }
    }
    cases
}

fn grant(arrived: u64, ends: u64) -> Grant {
    let mut grant = Grant::default();
    grant.record(Lease::until(at_millis(ends)), at_millis(arrived));
    grant
}

impl Case {
    fn grant(self) -> Grant {
        grant(self.granted, self.ends)
    }

    fn takeover(self) -> Option<Takeover> {
        self.takeover.map(|(at, overlap)| {
            Takeover::new(
                Age::since(at_millis(at)),
                Duration::from_millis(overlap),
                at_millis(self.now),
            )
        })
    }

    fn server_changed(self) -> bool {
        self.takeover.is_some_and(|(at, _)| self.granted <= at)
    }

    /// The vote, and the grant after it.
    fn count(self, reply: ExtendReply) -> (Vote, Grant) {
        let mut grant = self.grant();
        let lease = Lease::until(at_millis(self.asked + TTL));
        let asked = at_millis(self.asked);
        let now = at_millis(self.now);
        (
            grant.count(reply, self.takeover(), lease, asked, now),
            grant,
        )
    }
}

#[test]
fn s09_the_key_is_set_exactly_where_no_grant_stands() {
    for case in cases() {
        let step = case.grant().step(case.takeover(), at_millis(case.now));
        let sets = case.ends <= case.now || case.server_changed();
        assert_eq!(step == ExtendStep::SetAndExtend, sets, "{case:?}");
    }
}

#[test]
fn s09_a_yes_is_a_grant_that_keeps_a_later_end_only_on_the_same_server() {
    for case in cases() {
        let kept = if case.server_changed() { 0 } else { case.ends };
        let (vote, grant) = case.count(ExtendReply::Extended);
        let arrived =
            (0..10).find(|time| !grant.is_excused(None, at_millis(*time), at_millis(*time)));
        let ends = (0..10).find(|time| grant.step(None, at_millis(*time)) != ExtendStep::Extend);
        let expected = (Vote::Yes, Some(case.now), Some(kept.max(case.asked + TTL)));
        assert_eq!((vote, arrived, ends), expected, "{case:?}");
    }
}

#[test]
fn s20_a_yes_in_quarantine_counts_only_within_a_grant_that_outlasts_the_overlap() {
    for case in cases() {
        let expected = match case.takeover {
            Some((at, overlap)) if case.now.max(at + overlap) < case.ends => {
                case.count(ExtendReply::Extended)
            }
            _ => (Vote::Absent, case.grant()),
        };
        assert_eq!(
            case.count(ExtendReply::ExtendedInQuarantine),
            expected,
            "{case:?}"
        );
    }
}

#[test]
fn s20_a_missing_key_is_a_no_unless_it_may_be_reclaimed_or_was_granted_since() {
    for case in cases() {
        let may_reclaim = case.server_changed() && case.now < case.ends;
        let vote = if may_reclaim || case.asked < case.granted {
            Vote::Absent
        } else {
            Vote::No
        };
        assert_eq!(
            case.count(ExtendReply::Missing),
            (vote, case.grant()),
            "{case:?}"
        );
    }
}

#[test]
fn s09_an_occupied_key_is_always_a_no() {
    for case in cases() {
        assert_eq!(
            case.count(ExtendReply::Occupied),
            (Vote::No, case.grant()),
            "{case:?}"
        );
    }
}

#[test]
fn s09_a_grant_is_forgotten_unless_it_arrived_after_the_round_began() {
    for case in cases() {
        let mut grant = case.grant();
        grant.forget(at_millis(case.asked));
        let expected = if case.asked < case.granted {
            case.grant()
        } else {
            Grant::default()
        };
        assert_eq!(grant, expected, "{case:?}");
    }
}
