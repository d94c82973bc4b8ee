//! Who is the same server on another connection, and since when it counts (S13).

use std::time::Duration;

use crate::core::{Age, History, Identity, Moment, Overlaps, Sighting};
use proptest::prelude::*;

use crate::any_moment;

fn any_name() -> impl Strategy<Value = Option<&'static str>> {
    prop::sample::select(vec![None, Some("a"), Some("b")])
}

fn any_server() -> impl Strategy<Value = Identity> {
    (any_name(), any_name(), any_name())
        .prop_map(|(process, promotion, data)| server(process, promotion, data))
}

fn server(process: Option<&str>, promotion: Option<&str>, data: Option<&str>) -> Identity {
    let name = |name: Option<&str>| name.map(Into::into);
    Identity {
        process: name(process),
        promotion: name(promotion),
        data: name(data),
    }
}

fn at(secs: u64) -> Moment {
    Moment::from_origin(Duration::from_secs(secs))
}

/// The age that counts for a server that `says` how old it is, at an address without overlaps.
fn find(history: &mut History, identity: Identity, says: Age, now: Moment) -> Age {
    let server = Sighting {
        identity,
        age: says,
        is_promoted: false,
        address: "",
    };
    history.enter(server, Overlaps::default(), now).age()
}

/// The ages, in seconds and at once, of servers that say to be up for 1000 s.
fn ages<const N: usize>(found: [(u64, Identity); N]) -> [u64; N] {
    let mut history = History::default();
    found.map(|(now, server)| {
        let says = Age::known(Duration::from_secs(1000), at(now));
        find(&mut history, server, says, at(now))
            .at(at(now))
            .as_secs()
    })
}

proptest! {
    #[test]
    fn s13_whoever_takes_another_s_place_counts_from_then(
        known in any_server(),
        found in any_server(),
        first in any_moment(),
        then in any_moment(),
        up_for in any::<Duration>(),
    ) {
        let mut history = History::default();
        let says = Age::known(up_for, first);
        prop_assert_eq!(find(&mut history, known.clone(), says, first), says, "nobody was there before");
        let age = find(&mut history, found.clone(), Age::known(up_for, then), then);
        let expected = if found.continues(&known) { says } else { Age::since(then) };
        prop_assert_eq!(age, expected);
    }

    #[test]
    fn s13_without_a_name_in_common_it_is_another(known in any_server(), found in any_server()) {
        let in_common = |mine: &Option<_>, other| mine.is_some() && mine == other;
        if !in_common(&found.process, &known.process) && !in_common(&found.data, &known.data) {
            prop_assert!(!found.continues(&known));
        }
    }
}

#[test]
fn s13_the_same_process_goes_on_and_another_begins() {
    let process = |name| server(Some(name), None, None);
    let found = [(0, process("a")), (7, process("a")), (8, process("b"))];
    assert_eq!(ages(found), [1000, 1007, 0]);
    // Back at the first one: it knows nothing of what the second has granted.
    let found = [(0, process("a")), (7, process("b")), (9, process("a"))];
    assert_eq!(ages(found), [1000, 0, 0]);
    let nameless = || server(None, None, None);
    assert_eq!(ages([(0, nameless()), (7, nameless())]), [1000, 0]);
}

#[test]
fn s13_a_promotion_begins_anew_once() {
    let master = || server(Some("a"), None, None);
    let promoted = |name| server(Some("a"), Some(name), None);
    let found = [
        (0, master()),
        (1, promoted("x")),
        (3, promoted("x")),
        (4, promoted("y")),
        // An hour later the server doesn't tell of it any more.
        (9, master()),
    ];
    assert_eq!(ages(found), [1000, 0, 2, 0, 5]);
}

#[test]
fn s13_data_that_a_restart_keeps_go_on_and_others_begin() {
    let keeps = |process, data| server(Some(process), None, Some(data));
    let found = [
        (0, keeps("a", "x")),
        (5, keeps("b", "x")),
        (6, keeps("c", "y")),
    ];
    assert_eq!(ages(found), [1000, 1005, 0]);
    // It syncs always since a moment ago, or no more.
    let plain = |process| server(Some(process), None, None);
    let found = [
        (0, plain("a")),
        (1, keeps("a", "x")),
        (2, plain("a")),
        (3, plain("b")),
    ];
    assert_eq!(ages(found), [1000, 1001, 1002, 0]);
}
