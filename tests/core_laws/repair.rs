//! The repair rule (S9): what an extension sends to a master, what the reply counts for, and when
//! masters are repaired. Each law of a single grant is checked for all small times.

use std::time::Duration;

use crate::core::record::ExtendStep;
use crate::core::record::{MastersView, REPAIR_PAUSE, TakeStatus};
use crate::core::{Age, ExtendReply, ExtendVerdict, Grant, Lease, Takeover, Vote};

use crate::at_millis;
use crate::helpers::{Servers, extend, granted, held, ms, reply, set, until};

/// In milliseconds. The reply arrives `now`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    pub(super) granted: u64,
    pub(super) ends: u64,
    /// Its time and overlap.
    pub(super) takeover: Option<(u64, u64)>,
    pub(super) asked: u64,
    pub(super) now: u64,
}

const TTL: u64 = 2;

pub(super) fn cases() -> Vec<Case> {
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
    pub(super) fn grant(self) -> Grant {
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

    pub(super) fn server_changed(self) -> bool {
        self.takeover.is_some_and(|(at, _)| self.granted <= at)
    }

    /// The vote, and the grant after it.
    pub(super) fn count(self, reply: ExtendReply) -> (Vote, Grant) {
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

#[test]
fn s09_the_key_is_set_first_where_no_grant_stands() {
    let healthy = Servers::healthy();
    for away in [
        TakeStatus::Unanswered,
        TakeStatus::Broken,
        TakeStatus::Missed,
        TakeStatus::Declined,
    ] {
        let mut record = held([granted(0), away, granted(0)]);
        assert_eq!(extend(&mut record, &healthy, 200).set_first, set(&[1]));
        let restarted = Servers::replaced(&[2], 0);
        assert_eq!(extend(&mut record, &restarted, 200).set_first, set(&[1, 2]));
        record.record_take(1, granted(0));
        assert_eq!(extend(&mut record, &healthy, 200).set_first, set(&[]));
    }
}

#[test]
fn s09_only_a_yes_prolongs_a_grant() {
    let mut record = held([granted(0); 3]);
    let servers = Servers::healthy();
    let mut extension = extend(&mut record, &servers, 500);
    let mut round = extension.round(servers.quorum());
    for master in [0, 2] {
        let yes = reply(ExtendReply::Extended, 501);
        let vote = record.count(&servers, &mut extension, master, yes);
        round.vote(master, vote, at_millis(501));
    }
    assert_eq!(round.verdict(), ExtendVerdict::Renewed(until(1_500)));
    // The reply to the request is read again and again.
    record.record_take(0, granted(0));
    let lacking = [999, 1_000, 1_500].map(|now| record.without_grant(&servers, at_millis(now)));
    assert_eq!(lacking, [set(&[]), set(&[1]), set(&[0, 1, 2])]);
}

#[test]
fn s09_a_deleted_key_returns_only_after_a_quorum_has_confirmed_the_lock() {
    let mut record = held([granted(0), granted(0), TakeStatus::Unanswered]);
    let servers = Servers::healthy();
    let mut extension = extend(&mut record, &servers, 500);
    for master in [1, 2] {
        let no = reply(ExtendReply::Missing, 501);
        assert_eq!(record.count(&servers, &mut extension, master, no), Vote::No);
    }
    assert_eq!(extend(&mut record, &servers, 502).set_first, set(&[2]));
    let denied = [(); 2].map(|()| record.drop_denied_grants(&servers, &mut extension));
    assert_eq!(denied, [set(&[1, 2]), set(&[])]);
    assert_eq!(extend(&mut record, &servers, 503).set_first, set(&[1, 2]));
    record.record_take(1, granted(0));
    record.record_take(2, granted(0));
    assert_eq!(extend(&mut record, &servers, 504).set_first, set(&[1]));
}

#[test]
fn s09_repairs_of_one_master_back_off_without_delaying_another() {
    let mut record = held([TakeStatus::Missed, TakeStatus::Missed, granted(0)]);
    let mut servers = Servers::healthy();
    let now = at_millis(10);
    let mut pause = |reachable: &[usize], changed: &[usize]| {
        servers.reachable = set(reachable);
        record.schedule_repairs(&servers, now, set(changed));
        let pause = record.repair_due_in(&servers, now)?;
        record.record_repair(now);
        assert_eq!(record.repair_due_in(&servers, now), None);
        Some(pause)
    };
    assert_eq!(
        pause(&[0, 2], &[1, 2]),
        None,
        "one is away, one has a grant"
    );
    for factor in [0, 1, 2, 4] {
        assert_eq!(pause(&[0, 2], &[0]), Some(REPAIR_PAUSE * factor));
    }
    assert_eq!(pause(&[0, 1, 2], &[0, 1]), Some(Duration::ZERO));
    let longest = (0..40).map(|_| pause(&[0, 1, 2], &[0])).max();
    assert_eq!(longest, Some(Some(ms(2_500))));
    assert_eq!(pause(&[1, 2], &[]), None);
    assert_eq!(pause(&[0, 1, 2], &[0]), Some(Duration::ZERO), "it is back");
}

#[test]
fn s09_a_scheduled_repair_waits_for_its_turn_unless_the_master_leaves() {
    let mut record = held([TakeStatus::Missed, granted(0), granted(0)]);
    let mut servers = Servers::healthy();
    let now = at_millis(10);
    for changed in [set(&[0]), set(&[0]), set(&[])] {
        record.schedule_repairs(&servers, now, changed);
        assert_eq!(record.repair_due_in(&servers, now), Some(Duration::ZERO));
    }
    servers.reachable = set(&[1, 2]);
    record.schedule_repairs(&servers, now, set(&[]));
    assert_eq!(record.repair_due_in(&servers, now), None);
}

#[test]
fn s09_a_master_that_refuses_writes_is_repaired_once_a_second_unless_it_had_a_grant() {
    let (missed, now) = (TakeStatus::Missed, at_millis(200));
    for (takes, restarted, expected) in [
        ([missed, granted(0), granted(0)], &[][..], [800, 1_000]),
        ([missed, missed, granted(0)], &[], [0, 10]),
        ([granted(0); 3], &[0], [0, 10]),
    ] {
        let (mut record, mut servers) = (held(takes), Servers::replaced(restarted, 0));
        servers.refusing = set(&[0]);
        let pauses = [(); 2].map(|()| {
            record.schedule_repairs(&servers, now, set(&[0, 1, 2]));
            let pause = record.repair_due_in(&servers, now);
            record.record_repair(now);
            pause
        });
        assert_eq!(pauses, expected.map(|millis| Some(ms(millis))), "{takes:?}");
    }
}
