//! Tickets: whether one may be resumed although masters have restarted (S26), and its release.

use crate::core::TicketCopies;
use crate::core::record::PendingRelease;

use crate::helpers::{set, ttl};
use crate::three_of_five;

#[test]
fn s26_a_ticket_with_a_missing_copy_is_resumed_only_if_no_quorum_can_have_used_it() {
    // The copies that were written, are found, and are intact.
    for (given, expected) in [
        ((5, 5, 5), true),
        ((5, 3, 3), true),
        ((5, 4, 3), true),
        ((5, 4, 2), false),
        ((4, 3, 2), true),
        ((4, 3, 1), false),
        ((5, 5, 0), true),
        ((3, 3, 0), true),
    ] {
        let (written, found, intact) = given;
        let copies = TicketCopies {
            written,
            found,
            intact,
        };
        assert_eq!(copies.allow_resume(three_of_five()), expected, "{given:?}");
    }
}

#[test]
fn s07_the_release_of_a_ticket_follows_its_swap() {
    let mut release = PendingRelease::of_value(set(&[0, 1, 2]), ttl(1_000));
    release.record_replies(set(&[0]), set(&[1]));
    let retries = release.retries();
    assert_eq!((retries.own, retries.background), (set(&[2]), set(&[2])));
}
