//! The verdict of a round that was refused and asks again to break a tie.

use crate::core::Vote::{Absent, No, Yes};
use crate::core::{AcquireRound, AcquireVerdict, Moment, Refusal, TieReply};
use proptest::prelude::*;

use crate::acquire::{Refused, example, refused_rounds};
use crate::round::Reply;
use crate::{at_millis, nanos};

/// Two masters of five have granted it, and three have refused, at 2 ms.
fn asked_again() -> AcquireRound {
    let mut round = example();
    for (master, vote) in [Yes, Yes, No, No, No].into_iter().enumerate() {
        round.vote(master, vote, at_millis(2));
    }
    assert_eq!(round.verdict(), AcquireVerdict::Lost(Refusal::Taken));
    reopened(round, at_millis(2))
}

/// Breaks a tie as the library does: the replies of masters that are not asked again are counted
/// once more.
fn reopened(mut round: AcquireRound, now: Moment) -> AcquireRound {
    let tally = *round.tally();
    let reply = |master| match master {
        _ if tally.yes().contains(master) => TieReply::Voted(Yes),
        _ if tally.no().contains(master) => TieReply::Voted(No),
        _ if tally.absent().contains(master) => TieReply::Voted(Absent),
        _ => TieReply::Awaited,
    };
    let asked = round.reopen(reply);
    for master in 0..tally.quorum().masters() {
        if let TieReply::Voted(vote) = reply(master)
            && !asked.contains(master)
        {
            round.vote(master, vote, now);
        }
    }
    round
}

#[test]
fn only_a_round_that_was_refused_as_taken_may_be_tied() {
    for (vote, expected) in [(Yes, false), (No, true), (Absent, false)] {
        let mut round = example();
        for master in 0..3 {
            assert!(!round.may_be_tied());
            round.vote(master, vote, at_millis(2));
        }
        assert_eq!(round.may_be_tied(), expected, "{vote:?}");
    }
}

#[test]
fn s07_a_tie_break_asks_only_masters_that_cannot_have_set_the_key() {
    use TieReply::{Awaited, Skipped, Voted};
    let replies = [Voted(Yes), Voted(No), Voted(Absent), Skipped, Awaited];
    let asked = example().reopen(|master| replies[master]);
    assert_eq!(asked.iter().collect::<Vec<_>>(), [1, 3]);
}

#[test]
fn s02_the_third_grant_wins_when_asked_again_with_a_lease_from_the_first_start() {
    let mut round = asked_again();
    assert_eq!(round.verdict(), AcquireVerdict::Pending);
    let AcquireVerdict::Won(lease) = round.vote(4, Yes, at_millis(30)) else {
        panic!("{:?}", round.verdict());
    };
    assert_eq!(lease.deadline(), at_millis(90));
}

#[test]
fn s02_the_third_grant_is_too_late_when_the_first_start_is_too_long_ago() {
    let mut round = asked_again();
    let lost = AcquireVerdict::Lost(Refusal::TooLate);
    assert_eq!(round.vote(4, Yes, at_millis(90)), lost);
}

#[test]
fn masters_may_refuse_again() {
    let mut round = asked_again();
    round.vote(2, No, at_millis(3));
    round.vote(3, No, at_millis(3));
    assert_eq!(round.verdict(), AcquireVerdict::Pending);
    let lost = AcquireVerdict::Lost(Refusal::Taken);
    assert_eq!(round.vote(4, No, at_millis(3)), lost);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn s02_asked_again_it_wins_what_is_left_since_the_first_start(
        Refused { round, replies } in refused_rounds()
    ) {
        let mut again = reopened(round.round, round.started);
        for Reply { master, vote, now } in replies {
            let verdict = again.vote(master, vote, now);
            let has_quorum = again.tally().yes().len() >= again.tally().quorum().needed();
            match verdict {
                AcquireVerdict::Won(lease) => {
                    prop_assert!(has_quorum && !round.is_too_late(now));
                    prop_assert_eq!(nanos(lease.validity(now)), round.validity(now));
                    break;
                }
                AcquireVerdict::Lost(_) => break,
                AcquireVerdict::Pending => prop_assert!(!has_quorum && !round.is_too_late(now)),
            }
        }
    }
}
