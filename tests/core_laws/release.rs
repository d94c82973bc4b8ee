//! A release: the verdict of its round, where it is retried, and what the owner learns.

use crate::core::Vote::{self, Absent, No, Yes};
use crate::core::record::{LockRecord, MastersView, ReleaseOutcome, TakeStatus, Via};
use crate::core::{Grant, Moment, Quorum, Refusal, ReleaseRound, ReleaseVerdict, Tally};
use proptest::prelude::*;

use crate::helpers::{Servers, granted, held, ms, set, terms, ttl, until};
use crate::round::{self, Count, Round, with_replies};
use crate::{at_millis, quorums, three_of_five};

/// A release knows no time.
impl Round for ReleaseRound {
    type Verdict = ReleaseVerdict;
    type Outcome = ReleaseVerdict;

    fn vote(&mut self, master: usize, vote: Vote, now: Moment) -> ReleaseVerdict {
        self.vote(master, vote, now)
    }

    fn close(&mut self, now: Moment) -> ReleaseVerdict {
        self.close(now)
    }

    fn verdict(&self) -> ReleaseVerdict {
        self.verdict()
    }

    fn tally(&self) -> Tally {
        *self.tally()
    }

    fn moments(&self) -> Vec<Moment> {
        vec![Moment::default()]
    }

    fn said(verdict: ReleaseVerdict) -> Option<ReleaseVerdict> {
        (verdict != ReleaseVerdict::Pending).then_some(verdict)
    }

    fn outcome(&self, votes: Count, _: Moment) -> ReleaseVerdict {
        let quorum = self.tally().quorum();
        let may_have_had_it = quorum.masters() - votes.no;
        let can_be_taken = votes.yes + votes.no;
        if may_have_had_it < quorum.needed() {
            ReleaseVerdict::NotHeld
        } else if can_be_taken >= quorum.needed() {
            ReleaseVerdict::Released
        } else {
            ReleaseVerdict::Unconfirmed
        }
    }
}

fn release(quorum: Quorum, votes: &[Vote]) -> ReleaseVerdict {
    let mut round = ReleaseRound::new(quorum);
    for (master, &vote) in votes.iter().enumerate() {
        round.vote(master, vote, Moment::default());
    }
    round.verdict()
}

#[test]
fn three_removals_of_five_release_the_lock() {
    let quorum = three_of_five();
    assert_eq!(release(quorum, &[Yes, Yes]), ReleaseVerdict::Pending);
    assert_eq!(release(quorum, &[Yes, Yes, Yes]), ReleaseVerdict::Released);
}

#[test]
fn s08_a_master_that_had_not_granted_it_can_be_taken_as_well() {
    let votes = [Yes, No, Yes, Yes, No];
    assert_eq!(release(three_of_five(), &votes), ReleaseVerdict::Released);
}

#[test]
fn three_of_five_without_the_token_is_a_lock_that_was_not_held() {
    let quorum = three_of_five();
    assert_eq!(release(quorum, &[No, Yes, No]), ReleaseVerdict::Pending);
    let votes = [No, Yes, No, No];
    assert_eq!(release(quorum, &votes), ReleaseVerdict::NotHeld);
}

#[test]
fn three_absent_masters_of_five_confirm_nothing() {
    let votes = [Absent, Yes, Absent, Absent];
    let verdict = release(three_of_five(), &votes);
    assert_eq!(verdict, ReleaseVerdict::Unconfirmed);
}

/// Two of four are enough to lose a quorum of three, and too few to win one.
#[test]
fn two_removals_of_four_let_nobody_take_the_lock() {
    let quorum = Quorum::majority(4).unwrap();
    let votes = [Yes, Yes, Absent, Absent];
    assert_eq!(release(quorum, &votes), ReleaseVerdict::Unconfirmed);
    let votes = [Yes, Yes, Absent, Yes];
    assert_eq!(release(quorum, &votes), ReleaseVerdict::Released);
}

round::laws!(
    quorums().prop_map(ReleaseRound::new),
    says_what_is_certain_as_soon_as_it_is,
    counts_the_first_vote_of_every_master
);

const OWN: Via = Via::Own;
const BACKGROUND: Via = Via::Background;

#[test]
fn s05_s07_where_a_release_is_retried() {
    // The request, the repair, the connections of the release, and whether it was answered; the own
    // and the background retry.
    for (given, expected) in [
        ((granted(0), None, OWN, true), (false, false)),
        ((granted(0), None, OWN, false), (false, true)),
        ((granted(0), None, BACKGROUND, true), (false, false)),
        ((TakeStatus::Declined, None, OWN, false), (false, false)),
        ((TakeStatus::Missed, None, OWN, false), (false, false)),
        ((TakeStatus::Unanswered, None, OWN, true), (false, false)),
        ((TakeStatus::Unanswered, None, OWN, false), (true, true)),
        ((TakeStatus::Broken, None, OWN, false), (true, true)),
        (
            (TakeStatus::Unanswered, None, BACKGROUND, true),
            (true, false),
        ),
        ((TakeStatus::Missed, Some(OWN), OWN, true), (false, false)),
        ((TakeStatus::Missed, Some(OWN), OWN, false), (true, true)),
        (
            (TakeStatus::Missed, Some(OWN), BACKGROUND, true),
            (true, false),
        ),
        (
            (TakeStatus::Missed, Some(BACKGROUND), OWN, true),
            (false, false),
        ),
        (
            (TakeStatus::Missed, Some(BACKGROUND), OWN, false),
            (false, true),
        ),
        (
            (TakeStatus::Missed, Some(BACKGROUND), BACKGROUND, true),
            (false, false),
        ),
        (
            (TakeStatus::Missed, Some(BACKGROUND), BACKGROUND, false),
            (false, true),
        ),
    ] {
        let (take, repair, via, is_answered) = given;
        let mut record = held([granted(0), take, granted(0)]);
        if let Some(repair) = repair {
            record.record_sets(repair, set(&[1]));
        }
        let mut release = record.release(via, at_millis(500));
        release.record_replies(set(&[0, 2]), set(if is_answered { &[1] } else { &[] }));
        let only = |is_retried| set(if is_retried { &[1] } else { &[] });
        let retries = release.retries();
        let expected = (only(expected.0), only(expected.1));
        assert_eq!((retries.own, retries.background), expected, "{given:?}");
        assert_eq!(retries.all(), expected.0.union(expected.1));
        let follows_up = repair == Some(BACKGROUND) && via == OWN;
        assert_eq!(release.follow_up().is_some(), follows_up, "{given:?}");
    }
}

#[test]
fn s20_the_release_that_follows_a_reclaim_keeps_the_minimum_hold_and_is_retried() {
    let mut record = held([granted(0); 3]);
    record.set_min_hold(ms(800));
    record.record_sets(BACKGROUND, set(&[1, 2]));
    let mut second = record.release(OWN, at_millis(500)).follow_up().unwrap();
    assert_eq!(
        (second.keep_for, second.follow_up()),
        (Some(ttl(300)), None)
    );
    second.record_replies(set(&[]), set(&[2]));
    let retries = second.retries();
    assert_eq!((retries.own, retries.background), (set(&[]), set(&[1])));
}

#[test]
fn s12_nothing_but_the_owners_release_follows_a_release() {
    let mut record = held([granted(0), granted(0), TakeStatus::Missed]);
    let now = at_millis(500);
    let is_over = |record: &mut LockRecord| {
        assert!(record.release_lost(OWN, now).is_none());
        let extension = record.extend(&Servers::healthy(), now, terms(1_000), until(1_000));
        let lengthening = record.lengthen(now, ms(5_000)).unwrap();
        extension.is_none() && lengthening.set_first.is_empty()
    };
    let lost = record.release_lost(OWN, now).unwrap();
    assert_eq!(lost.may_have_key, set(&[0, 1]));
    assert!(is_over(&mut record) && !record.is_released());
    assert_eq!(record.release(OWN, now).may_have_key, set(&[0, 1]));
    assert!(is_over(&mut record) && record.is_released());
}

#[test]
fn a_refusal_is_known_until_the_release() {
    let mut record = held([TakeStatus::Declined; 3]);
    assert_eq!(record.refusal(), None);
    record.record_refusal(Refusal::Taken);
    assert_eq!(record.refusal(), Some(Refusal::Taken));
    record.release(OWN, at_millis(1));
    assert_eq!(record.refusal(), None);
}

#[test]
fn a_release_knows_the_longest_key_and_the_rest_of_the_minimum_hold() {
    let mut record = held([granted(0); 3]);
    record.set_min_hold(ms(800));
    for asked in [3_000, 2_000] {
        record.extend(
            &Servers::healthy(),
            at_millis(100),
            terms(asked),
            until(1_000),
        );
    }
    let release = record.release(OWN, at_millis(500));
    assert_eq!(
        (release.key_life, release.keep_for),
        (ttl(3_000), Some(ttl(300)))
    );
    assert_eq!(record.release(OWN, at_millis(800)).keep_for, None);
}

#[test]
fn s07_a_release_is_sent_again_once_after_a_broken_connection() {
    let mut release = held([granted(0); 3]).release(OWN, at_millis(500));
    assert_eq!(release.record_broken(set(&[0])), set(&[0]));
    assert_eq!(release.record_broken(set(&[0, 1])), set(&[1]));
}

#[test]
fn p4_what_the_owner_learns() {
    use ReleaseOutcome::{Expired, Gone, Released, Unconfirmed};
    use ReleaseVerdict::NotHeld;
    // Masters 0 and 1 have no key.
    let outcome = |servers: Servers, min_hold, broken: &[usize], verdict, was_valid| {
        let mut record = held([granted(0); 3]);
        let now = at_millis(500);
        record.set_min_hold(ms(min_hold));
        let mut release = record.release(OWN, now);
        release.record_broken(set(broken));
        assert!(!release.has_freed(servers.quorum()));
        release.record_replies(set(&[]), set(&[0, 1]));
        record.release_outcome(&servers, (now, now), &release, verdict, was_valid)
    };
    let healthy = Servers::healthy;
    let restarted = || Servers::replaced(&[0, 1], 0);
    assert_eq!(outcome(healthy(), 0, &[], NotHeld, true), Gone);
    assert_eq!(outcome(healthy(), 0, &[], NotHeld, false), Expired);
    assert_eq!(outcome(healthy(), 0, &[0], NotHeld, true), Unconfirmed);
    assert_eq!(outcome(restarted(), 0, &[], NotHeld, true), Released);
    assert_eq!(outcome(restarted(), 900, &[], NotHeld, true), Gone);
    for (verdict, if_valid, if_over) in [
        (ReleaseVerdict::Released, Released, Released),
        (ReleaseVerdict::Unconfirmed, Unconfirmed, Expired),
    ] {
        assert_eq!(outcome(healthy(), 0, &[], verdict, true), if_valid);
        assert_eq!(outcome(healthy(), 0, &[], verdict, false), if_over);
    }
}

#[test]
fn p4_a_key_that_is_missing_only_after_the_lease_may_have_expired() {
    use ReleaseOutcome::{Expired, Gone, Released, Unconfirmed};
    use TakeStatus::Declined;
    // The request on master 0, the masters that removed the key, and when each of the others said
    // that it has none. The lease ends at 1 000 ms.
    for (given, expected) in [
        ((granted(0), &[][..], [Some(999), Some(999), None]), Gone),
        (
            (granted(0), &[], [Some(999), Some(1_000), None]),
            Unconfirmed,
        ),
        (
            (granted(0), &[2], [Some(1_000), Some(1_000), None]),
            Unconfirmed,
        ),
        (
            (granted(0), &[2], [Some(999), Some(1_000), None]),
            Unconfirmed,
        ),
        ((Declined, &[2], [Some(999), Some(1_000), None]), Released),
        ((Declined, &[], [Some(999), Some(1_000), None]), Unconfirmed),
        ((Declined, &[2], [Some(999), Some(999), None]), Gone),
    ] {
        let (take, removed, arrivals) = given;
        let mut record = held([take, granted(0), granted(0)]);
        let asked = at_millis(900);
        let mut release = record.release(OWN, asked);
        release.record_replies(set(removed), set(&[0, 1]));
        let arrived = |master: usize| arrivals[master].map(at_millis);
        let outcome = |verdict, was_valid| {
            let servers = Servers::healthy();
            record.timed_release_outcome(&servers, (asked, arrived), &release, verdict, was_valid)
        };
        let not_held = [true, false].map(|was_valid| outcome(ReleaseVerdict::NotHeld, was_valid));
        assert_eq!(not_held, [expected, Expired], "{given:?}");
        assert_eq!(outcome(ReleaseVerdict::Released, true), Released);
        assert_eq!(outcome(ReleaseVerdict::Unconfirmed, true), Unconfirmed);
    }
}

#[test]
fn s07_a_master_with_a_grant_may_have_the_key_without_a_recorded_set() {
    let mut record = held([granted(0), granted(0), TakeStatus::Missed]);
    let (grant, _) = record.grant(&Servers::healthy(), 0);
    record.set_grant(2, grant);
    let release = record.release(OWN, at_millis(1));
    assert!(release.retries().background.contains(2));
}

#[test]
fn s07_a_dropped_grant_leaves_a_retry_only_where_the_request_was_granted() {
    let mut record = held([granted(0), granted(0), TakeStatus::Declined]);
    for master in [1, 2] {
        record.set_grant(master, Grant::default());
    }
    let release = record.release(OWN, at_millis(1));
    assert_eq!(release.retries().background, set(&[0, 1]));
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "must not follow Released")]
fn s12_a_refusal_after_the_release_fails_an_assertion() {
    let mut record = held([granted(0); 3]);
    record.release(OWN, at_millis(1));
    record.record_refusal(Refusal::TooLate);
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "the lock is not active")]
fn s12_a_set_after_the_release_fails_an_assertion() {
    let mut record = held([granted(0); 3]);
    record.release(OWN, at_millis(1));
    record.record_sets(OWN, set(&[0]));
}
