use super::*;
use crate::master::queue::FreeKeys;

const POLL_DELAY: Duration = Duration::from_millis(30);

/// One word for each master: `-` has not answered, `due` may name permits, and the others wait for so
/// many milliseconds. After `!` come the key of a call and its age.
fn heard(words: &str) -> Heard {
    let mut calls = SmallVec::new();
    let advice = |(master, word): (usize, &str)| {
        let (word, call) = word.split_once('!').unwrap_or((word, ""));
        let call = call
            .split(',')
            .filter_map(|number| number.parse::<u16>().ok());
        let mut record = |number| {
            let age = Duration::from_millis(call.clone().nth(1).unwrap_or(0).into());
            calls.push(Call {
                master,
                number,
                age,
            });
        };
        call.clone().take(1).for_each(&mut record);
        let (kind, numbers) = word.split_once(':').unwrap_or((word, "0"));
        let mut numbers = numbers.split(',').map(|number| number.parse().unwrap());
        let position = match kind {
            "-" => return None,
            "due" => {
                let free = FreeKeys::from_iter(numbers);
                record(free.first());
                return Some(Advice::Due(free));
            }
            "first" => Position::First,
            "behind" => Position::Behind,
            "foreign" => Position::Unannounced,
            _ => Position::HoldEnds,
        };
        let millis = numbers.next().unwrap().into();
        Some(Advice::Wait { position, millis })
    };
    let advice = SmallVec::from_iter(words.split(' ').enumerate().map(advice));
    Heard {
        quorum: Quorum::majority(advice.len()).unwrap(),
        advice,
        calls,
        doubtful: MasterSet::EMPTY,
        reported: MasterSet::EMPTY,
        is_fair: false,
        elapsed: Duration::ZERO,
    }
}

#[test]
fn p3_a_waiter_acts_on_what_a_quorum_says() {
    let sleep = |millis| Next::Sleep(Duration::from_millis(millis));
    let tries = |count| Next::Try(MasterSet::first(count));
    let join = |is_stuck| Next::Join { is_stuck };
    for (words, expected) in [
        ("due", tries(1)),
        ("due due -", tries(2)),
        ("due due foreign:1000", tries(2)),
        ("first:1000!0 behind:1000!0 -", tries(2)),
        ("first:9!3,20 first:9!5,4 first:9", sleep(6)),
        ("first:9!3,20 first:9!5,10 first:9", tries(2)),
        ("first:9!3 first:9!5 -", tries(2)),
        ("due hold:0 behind:1000", tries(2)),
        ("due first:1000 first:1000", sleep(1_000)),
        ("first:5 first:700 first:1000", sleep(700)),
        ("first:1000!0 first:1000!0 first:900 - -", sleep(900)),
        ("foreign:1000 first:1000 first:1000", sleep(1_000)),
        ("foreign:1000 foreign:1000 -", sleep(30)),
        ("due foreign:1000 -", sleep(400)),
        ("due first:0 -", join(true)),
        ("behind:0 behind:0 first:1000", join(false)),
    ] {
        assert_eq!(heard(words).next(POLL_DELAY), expected, "{words}");
    }
    let fair = Heard {
        is_fair: true,
        ..heard("hold:0")
    };
    assert_eq!(fair.next(POLL_DELAY), join(false));
    let doubtful = Heard {
        doubtful: MasterSet::only(2),
        ..heard("due first:1000 first:1000")
    };
    assert_eq!(doubtful.next(POLL_DELAY), Next::Confirm);
}

#[test]
fn p3_one_report_stands_in_for_the_calls_of_a_holder_that_makes_none() {
    let second = Duration::from_secs(1);
    for (words, is_fair, expected) in [
        (
            "foreign:9 foreign:9 -",
            false,
            Next::Try(MasterSet::first(2)),
        ),
        (
            "foreign:9 due behind:9",
            false,
            Next::Try(MasterSet::first(2)),
        ),
        ("foreign:9 foreign:9 -", true, Next::Confirm),
        (
            "foreign:1000 first:1000 first:1000",
            false,
            Next::Sleep(second),
        ),
        (
            "first:9 foreign:1000 foreign:1000",
            false,
            Next::Sleep(POLL_DELAY),
        ),
    ] {
        let mut heard = Heard {
            is_fair,
            ..heard(words)
        };
        heard.add_reports(MasterSet::only(0), Duration::ZERO);
        assert_eq!(heard.next(POLL_DELAY), expected, "{words}");
    }
}

#[test]
fn all_waiters_follow_the_same_master_to_their_permits() {
    for (words, expected) in [
        ("due:4,5,6 due:4,6,7 -", &[4, 6][..]),
        ("first:9!3 first:9!5 -", &[5]),
        ("first:9!3 first:9!3 first:9!5", &[3]),
        ("first:9!3 first:9 first:9!5,10", &[5]),
        ("first:9!3 first:9 first:9!5,11", &[3]),
    ] {
        assert_eq!(heard(words).permits(), expected, "{words}");
    }
}
