//! Keeping a lock on a master in quarantine: when its server took over and what a reply counts for
//! (S20), and which keys are stale (S24).

use crate::core::record::TakeStatus;
use crate::core::{Age, ExtendReply, Grant, History, Lease, Overlaps, Quarantine, Takeover, Vote};

use crate::at_millis;
use crate::failover::{enter, takeover};
use crate::helpers::{Servers, granted, held, ms, set, until};
use crate::repair::cases;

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
fn s11_s20_missing_keys_are_a_loss_unless_they_may_be_reclaimed() {
    let record = held([granted(0); 3]);
    let now = at_millis(200);
    let is_gone = |servers, missing: &[usize]| record.is_gone(&servers, now, now, set(missing));
    assert!(is_gone(Servers::healthy(), &[0, 1]) && !is_gone(Servers::healthy(), &[0]));
    assert!(!is_gone(Servers::replaced(&[0], 0), &[0, 1]));
    assert!(is_gone(Servers::replaced(&[0], 0), &[0, 1, 2]));
}

#[test]
fn s24_keys_are_stale_only_while_the_lease_and_the_grant_of_a_previous_server_last() {
    let record = held([granted(0), granted(0), TakeStatus::Missed]);
    let stale = |servers: &Servers, now, lease| {
        record.with_stale_keys(servers, at_millis(now), until(lease))
    };
    let mut servers = Servers::replaced(&[0, 1, 2], 0);
    assert_eq!(record.reclaimable(&servers, at_millis(200)), set(&[0, 1]));
    assert_eq!(stale(&servers, 200, 1_000), set(&[0, 1]));
    assert_eq!(stale(&servers, 200, 200), set(&[]));
    assert_eq!(stale(&servers, 1_000, 2_000), set(&[]));
    servers.quarantine = servers.quarantine.with_max_pause(Some(ms(300)));
    assert_eq!(stale(&servers, 299, 1_000), set(&[0, 1]));
    assert_eq!(stale(&servers, 300, 1_000), set(&[]));
    (servers.reachable, servers.voting) = (set(&[1, 2]), set(&[1]));
    assert_eq!(stale(&servers, 200, 1_000), set(&[]));
}

#[test]
fn s20_a_connection_dates_a_takeover_by_when_it_moved_to_the_new_server() {
    let history = &mut History::default();
    let a = enter(history, "a", false, Overlaps::default(), 0);
    let b = enter(history, "b", true, Overlaps::default(), 100);
    let grant = Grant::acquired(Lease::until(at_millis(120)), at_millis(103), takeover(a));
    let may_reclaim = |term| grant.allows_reclaim(takeover(term), at_millis(106));
    assert!(may_reclaim(a.followed_by(b, at_millis(105))));
    assert!(
        !may_reclaim(b.followed_by(b, at_millis(105))),
        "a reconnect"
    );
}

#[test]
fn s20_a_takeover_is_dated_by_the_age_of_the_server() {
    let (age, now) = (Age::known(ms(30), at_millis(130)), at_millis(150));
    let at_100 = Takeover::new(Age::since(at_millis(100)), ms(10), at_millis(100));
    assert_eq!(Takeover::new(age, ms(10), now), at_100);
}

#[test]
fn s20_there_is_no_takeover_without_a_quarantine() {
    let term = enter(&mut History::default(), "a", true, Overlaps::default(), 0);
    assert_eq!(term.takeover(Quarantine::OFF), None);
}
