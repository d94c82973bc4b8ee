use super::*;

const POLL_DELAY: Duration = Duration::from_millis(30);

/// One word for each master: `-` has not answered, `due` may name permits, and the others wait for so
/// many milliseconds. A word that ends in `!` and a number has also called by a message.
fn heard(words: &str) -> Heard {
    let mut messages = SmallVec::new();
    let advice = |(master, word): (usize, &str)| {
        let (word, call) = word.split_once('!').unwrap_or((word, ""));
        messages.extend(call.parse().ok().map(|number| (master, number)));
        let (kind, numbers) = word.split_once(':').unwrap_or((word, "0"));
        let mut numbers = numbers.split(',').map(|number| number.parse().unwrap());
        let position = match kind {
            "-" => return None,
            "due" => return Some(Advice::Due(numbers.collect())),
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
        messages,
        doubtful: MasterSet::EMPTY,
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
fn a_waiter_tries_the_permit_that_most_masters_have_named() {
    for (words, expected) in [
        ("due:1,2 due:0,1 -", &[1][..]),
        ("due:4,5,6 due:4,6,7 -", &[4, 6]),
        ("first:9!3 first:9!5 first:9!3", &[3]),
        ("first:9!3 first:9!5 -", &[5]),
    ] {
        assert_eq!(heard(words).permits(), expected, "{words}");
    }
}
