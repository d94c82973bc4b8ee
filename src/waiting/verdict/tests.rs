use super::Evidence::*;
use super::Verdict::*;
use super::*;
use crate::error::report::{MasterReport, RoundReport};

const SECOND: Duration = Duration::from_secs(1);

fn master(reply: &str) -> MasterReport {
    let absent = |fault| (Some(Vote::Absent), Some(fault));
    let (vote, fault) = match reply {
        "yes" => (Some(Vote::Yes), None),
        "no" => (Some(Vote::No), None),
        "pending" => (None, None),
        "down" => absent(Fault::unreachable("refused")),
        "broken" => absent(Fault::Broken {
            cause: "reset".into(),
        }),
        "untrusted" => absent(Fault::Untrusted {
            cause: "expired".into(),
        }),
        "timeout" => absent(Fault::TimedOut { after: SECOND }),
        "slow" => absent(Fault::Silent { since: SECOND / 2 }),
        "hung" => absent(Fault::Silent { since: SECOND }),
        other => panic!("unknown reply {other}"),
    };
    MasterReport {
        address: reply.into(),
        vote,
        latency: None,
        fault,
    }
}

/// The error of a round on three masters. It is `Taken` if one of them has said no.
fn refusal(replies: &str) -> LockError {
    let mut refused = LockError::Taken {
        resource: "a".into(),
        holder: None,
        needed: 2,
        elapsed: SECOND,
        report: RoundReport::new(replies.split(' ').map(master).collect()),
    };
    if !replies.contains("no") {
        report_as_away(&mut refused, Vec::new());
    }
    refused
}

#[test]
fn p2_the_verdict_for_each_kind_of_request() {
    let late = LateVotes { timeout: SECOND };
    let (rivals, connections) = (Ask(Question::Rivals), Ask(Question::Connections));
    let kinds = [Patience::Waits, Patience::FailsIfBusy, Patience::TriesOnce];
    #[rustfmt::skip]
    let table = [
        ("no no pending",          FirstVotes, [Busy; 3]),
        ("no down pending",        FirstVotes, [Ask(Question::LateVotes); 3]),
        ("down down pending",      FirstVotes, [Away; 3]),
        ("untrusted down pending", FirstVotes, [Ask(Question::LateVotes); 3]),
        ("no down no",             late,       [Busy; 3]),
        ("no down hung",           late,       [Away; 3]),
        ("no down slow",           late,       [Busy, Away, Busy]),
        ("no no no",               FinalVotes, [Busy; 3]),
        ("yes yes no",             FinalVotes, [Busy; 3]),
        ("yes no no",              FinalVotes, [Busy, rivals, rivals]),
        ("broken no no",           FinalVotes, [Busy, rivals, rivals]),
        ("yes down down",          FinalVotes, [Away; 3]),
        ("yes down broken",        FinalVotes, [Away, connections, connections]),
        ("yes down timeout",       FinalVotes, [Away, connections, connections]),
    ];
    for (replies, evidence, expected) in table {
        let verdicts = kinds.map(|kind| judge(&refusal(replies), evidence, kind));
        assert_eq!(verdicts, expected, "{replies}, {evidence:?}");
    }
}

#[test]
fn p2_the_verdict_after_a_second_look() {
    let kinds = [Patience::FailsIfBusy, Patience::TriesOnce];
    #[rustfmt::skip]
    let table = [
        ("yes down broken", Connections { has_quorum: true },  [Undecided; 2]),
        ("yes down broken", Connections { has_quorum: false }, [Away; 2]),
        ("yes down broken", OutOfTime,                         [Away; 2]),
        ("yes no no",       RivalsHaveLeft,                    [Undecided; 2]),
        ("yes no no",       RivalHasWon,                       [Busy; 2]),
        ("yes no no",       RivalStays,                        [Busy; 2]),
        ("yes no no",       OutOfTime,                         [Away, Busy]),
    ];
    for (replies, evidence, expected) in table {
        let verdicts = kinds.map(|kind| judge(&refusal(replies), evidence, kind));
        assert_eq!(verdicts, expected, "{replies}, {evidence:?}");
    }
}

#[test]
fn p4_after_a_fault_busy_needs_a_clean_read_before_and_after_the_attempt() {
    #[rustfmt::skip]
    let table = [
        ("no no no",      GivingUp(Doubt::None),        Busy),
        ("no no no",      GivingUp(Doubt::Unchecked),   Ask(Question::OwnTokens)),
        ("no no no",      GivingUp(Doubt::Checked),     Ask(Question::OwnTokens)),
        ("yes down down", GivingUp(Doubt::Unchecked),   Away),
        ("no no no",      GivingUp(Doubt::Granted),     Ask(Question::OwnTokens)),
        ("no no no",      Holder,                       Busy),
        ("no no no",      RivalsHaveLeft,               Undecided),
        ("no no no",      OutOfTime,                    Away),
        ("no no no",      MayBeOwnToken,                Away),
        ("no no no",      NoOwnToken(Doubt::Granted),   Busy),
        ("no no no",      NoOwnToken(Doubt::Unchecked), Undecided),
        ("no no no",      NoOwnToken(Doubt::Checked),   Busy),
    ];
    for (replies, evidence, expected) in table {
        let verdict = judge(&refusal(replies), evidence, Patience::FailsIfBusy);
        assert_eq!(verdict, expected, "{replies}, {evidence:?}");
    }
}

#[test]
fn an_error_without_votes_raises_no_question() {
    for evidence in [FirstVotes, FinalVotes, GivingUp(Doubt::Unchecked)] {
        assert_eq!(
            judge(&LockError::Shutdown, evidence, Patience::FailsIfBusy),
            Other
        );
    }
}
