//! An extension: the verdict of its round, and the times that it asks for (S9, S10).

use std::time::Duration;

use crate::core::Vote::{Absent, No, Yes};
use crate::core::record::LockRecord;
use crate::core::{ExtendRound, ExtendVerdict, Lease, LeaseLoss, Moment, Quorum, Tally, Ttl, Vote};
use proptest::prelude::*;

use crate::helpers::{Servers, extend, granted, held, ms, terms, ttl, until};
use crate::round::{self, Count, Reply, Round, with_replies};
use crate::{Ask, asks, at_millis, nanos, nanos_at, quorums, three_of_five};

/// A round, and the numbers that it was made of.
#[derive(Clone, Debug)]
struct Extend {
    ask: Ask,
    started: Moment,
    old: Moment,
    round: ExtendRound,
}

#[derive(PartialEq, Eq, Debug)]
enum Outcome {
    Renewed,
    Gone,
    Expired,
    Neither,
}

impl Extend {
    fn new(quorum: Quorum, ask: Ask, started: Moment, old: Moment) -> Self {
        let round = ExtendRound::new(quorum, ask.terms(), started, Lease::until(old));
        Self {
            ask,
            started,
            old,
            round,
        }
    }

    /// What a win is worth: started + TTL - drift.
    fn asked(&self) -> i128 {
        nanos_at(self.started) + nanos(self.ask.ttl) - nanos(self.ask.drift)
    }

    fn spare(&self) -> usize {
        self.tally().quorum().masters() - self.tally().quorum().needed()
    }
}

impl Round for Extend {
    type Verdict = ExtendVerdict;
    type Outcome = Outcome;

    fn vote(&mut self, master: usize, vote: Vote, now: Moment) -> ExtendVerdict {
        self.round.vote(master, vote, now)
    }

    fn close(&mut self, now: Moment) -> ExtendVerdict {
        self.round.close(now)
    }

    fn verdict(&self) -> ExtendVerdict {
        self.round.verdict()
    }

    fn tally(&self) -> Tally {
        *self.round.tally()
    }

    fn moments(&self) -> Vec<Moment> {
        let ends = [self.ask.window(), self.ask.length(), self.ask.ttl];
        let [window, length, ttl] = ends.map(|end| self.started.after(end));
        round::moments(self.started, &[window, length, ttl, self.old])
    }

    fn said(verdict: ExtendVerdict) -> Option<Outcome> {
        match verdict {
            ExtendVerdict::Pending => None,
            ExtendVerdict::Renewed(_) => Some(Outcome::Renewed),
            ExtendVerdict::Lost(LeaseLoss::Gone) => Some(Outcome::Gone),
            ExtendVerdict::Lost(LeaseLoss::Expired) => Some(Outcome::Expired),
            ExtendVerdict::Unknown => Some(Outcome::Neither),
        }
    }

    fn outcome(&self, votes: Count, now: Moment) -> Outcome {
        let in_time = self.asked() - nanos_at(now) > nanos(self.ask.min_validity);
        if self.old <= now {
            Outcome::Expired
        } else if votes.no > self.spare() {
            Outcome::Gone
        } else if votes.yes >= self.tally().quorum().needed() && in_time {
            Outcome::Renewed
        } else {
            Outcome::Neither
        }
    }
}

/// Extensions of leases that end before, within or after what is asked for,
/// and of some that have ended already.
fn rounds() -> impl Strategy<Value = Extend> {
    let started = 0..1_000_000_000_000u64;
    (quorums(), asks(), started, 0..=1_500u128, any::<bool>()).prop_map(
        |(quorum, ask, started, thousandths, ended)| {
            let started = Duration::from_nanos(started);
            let left = Duration::from_nanos((ask.ttl.as_nanos() * thousandths / 1_000) as u64);
            let old = if ended && thousandths < 100 {
                started.saturating_sub(left)
            } else {
                started + left
            };
            let started = Moment::from_origin(started);
            let old = Moment::from_origin(old);
            Extend::new(quorum, ask, started, old)
        },
    )
}

/// A lease until 60 ms on three of five masters, extended at 50 ms by a TTL of
/// 100 ms, of which 10 ms are drift.
fn example() -> ExtendRound {
    let ask = Ask::millis(100, 10, 0);
    Extend::new(three_of_five(), ask, at_millis(50), at_millis(60)).round
}

#[test]
fn s09_the_third_match_of_five_renews_from_the_start_of_the_extension() {
    let mut round = example();
    round.vote(0, Yes, at_millis(51));
    round.vote(1, Absent, at_millis(51));
    round.vote(2, No, at_millis(52));
    round.vote(3, Yes, at_millis(53));
    assert_eq!(round.verdict(), ExtendVerdict::Pending);
    let renewed = ExtendVerdict::Renewed(Lease::until(at_millis(140)));
    assert_eq!(round.vote(4, Yes, at_millis(54)), renewed);
}

#[test]
fn s09_a_quorum_at_the_old_deadline_renews_nothing() {
    let mut round = example();
    round.vote(0, Yes, at_millis(51));
    round.vote(1, Yes, at_millis(51));
    let expired = ExtendVerdict::Lost(LeaseLoss::Expired);
    assert_eq!(round.vote(2, Yes, at_millis(60)), expired);
    assert_eq!(round.vote(3, Yes, at_millis(61)), expired);
}

#[test]
fn s10_the_third_master_of_five_without_the_token_is_the_loss() {
    let mut round = example();
    round.vote(0, No, at_millis(51));
    round.vote(1, No, at_millis(51));
    assert_eq!(round.verdict(), ExtendVerdict::Pending);
    let gone = ExtendVerdict::Lost(LeaseLoss::Gone);
    assert_eq!(round.vote(2, No, at_millis(51)), gone);
}

#[test]
fn s10_three_absent_masters_of_five_decide_nothing() {
    let mut round = example();
    for master in 0..3 {
        round.vote(master, Absent, at_millis(51));
    }
    assert_eq!(round.verdict(), ExtendVerdict::Unknown);
}

/// A lease until 90 ms is extended at 50 ms to 65 ms.
#[test]
fn s10_an_extension_to_less_shortens_the_lease_only_if_it_is_renewed() {
    let ask = Ask::millis(20, 5, 0);
    let round = Extend::new(three_of_five(), ask, at_millis(50), at_millis(90)).round;

    let mut renewed = round;
    for master in 0..3 {
        renewed.vote(master, Yes, at_millis(55));
    }
    let shorter = Lease::until(at_millis(65));
    assert_eq!(renewed.verdict(), ExtendVerdict::Renewed(shorter));

    for (closed, verdict) in [
        (64, ExtendVerdict::Unknown),
        (89, ExtendVerdict::Unknown),
        (90, ExtendVerdict::Lost(LeaseLoss::Expired)),
    ] {
        assert_eq!(round.clone().close(at_millis(closed)), verdict);
    }
}

/// One absent master, two matches and 5 ms left of 20 that must be exceeded:
/// the open two can neither renew the lease nor prove the loss.
#[test]
fn s10_what_came_too_late_to_renew_is_unknown_at_once() {
    let ask = Ask::millis(40, 10, 20);
    let mut round = Extend::new(three_of_five(), ask, at_millis(50), at_millis(90)).round;
    round.vote(0, Absent, at_millis(51));
    round.vote(1, Yes, at_millis(51));
    assert_eq!(round.verdict(), ExtendVerdict::Pending);
    assert_eq!(round.vote(2, Yes, at_millis(75)), ExtendVerdict::Unknown);
}

round::laws!(
    rounds(),
    s10_says_what_is_certain_as_soon_as_it_is,
    counts_the_first_vote_of_every_master
);

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn s09_a_renewal_has_a_quorum_before_the_old_deadline_and_runs_from_its_own_start(
        (mut round, replies) in with_replies(rounds())
    ) {
        for Reply { master, vote, now } in replies {
            if let ExtendVerdict::Renewed(lease) = round.vote(master, vote, now) {
                prop_assert!(round.tally().yes().len() >= round.tally().quorum().needed());
                prop_assert!(now < round.old);
                prop_assert_eq!(nanos_at(lease.deadline()), round.asked());
                prop_assert!(lease.validity(now) > round.ask.min_validity);
                break;
            }
        }
    }

    #[test]
    fn s10_a_lease_is_lost_when_too_few_can_match_or_its_time_is_up(
        (mut round, replies) in with_replies(rounds())
    ) {
        for Reply { master, vote, now } in replies {
            match round.vote(master, vote, now) {
                ExtendVerdict::Pending => continue,
                ExtendVerdict::Lost(LeaseLoss::Expired) => {
                    prop_assert!(now >= round.old);
                }
                ExtendVerdict::Lost(LeaseLoss::Gone) => {
                    prop_assert!(round.tally().no().len() > round.spare());
                }
                _ => {
                    prop_assert!(now < round.old);
                    prop_assert!(round.tally().no().len() <= round.spare());
                }
            }
            break;
        }
    }

    #[test]
    fn s09_an_expired_lease_is_never_extended((round, replies) in with_replies(rounds())) {
        let old = round.started;
        let quorum = round.tally().quorum();
        let mut round = Extend::new(quorum, round.ask, round.started, old);
        for Reply { master, vote, now } in replies {
            let expired = ExtendVerdict::Lost(LeaseLoss::Expired);
            prop_assert_eq!(round.vote(master, vote, now), expired);
        }
    }
}

#[test]
fn s09_s12_an_ended_lease_is_not_extended() {
    let mut record = held([granted(0); 3]);
    let servers = Servers::healthy();
    let mut at = |now| record.extend(&servers, at_millis(now), terms(1_000), until(1_000));
    assert!(at(999).is_some() && at(1_000).is_none());
}

#[test]
fn s10_s13_the_times_of_an_extension() {
    // The margin, the minimum hold, and the TTL asked for at 500 ms; the life of a set key, the
    // fixed life, and the quarantine.
    for (given, expected) in [
        ((false, 0, 1_000), (1_000, Some(1_000), 1_000)),
        ((false, 0, 300), (300, Some(1_000), 1_000)),
        ((false, 0, 2_000), (2_000, None, 2_000)),
        ((false, 800, 200), (300, Some(1_000), 1_000)),
        ((false, 5_500, 2_000), (5_000, Some(5_000), 2_000)),
        ((true, 5_500, 1_000), (5_000, Some(5_000), 1_000)),
        ((true, 5_500, 2_000), (5_000, None, 2_000)),
    ] {
        let (has_margin, min_hold, asked) = given;
        let mut record = LockRecord::new(3, at_millis(0), ttl(1_000), ttl(1_000), has_margin);
        record.set_min_hold(ms(min_hold));
        let plan = record.extend(
            &Servers::healthy(),
            at_millis(500),
            terms(asked),
            until(1_000),
        );
        let plan = plan.unwrap();
        let fixed = plan.fixed_life.map(Ttl::as_millis);
        let times = (plan.set_life.as_millis(), fixed, plan.voting_on.as_millis());
        assert_eq!(times, expected, "{given:?}");
    }
}

#[test]
fn s10_of_two_extensions_at_once_the_later_deadline_stands() {
    let extension = extend(&mut held([granted(0); 3]), &Servers::healthy(), 500);
    let replaces = |present, confirmed| extension.replaces(until(present), until(confirmed));
    assert!(replaces(1_000, 800), "the owner may shorten its lease");
    assert!(replaces(1_400, 1_500) && !replaces(1_600, 1_500));
}
