//! The validity of a lease (S2).

use std::time::Duration;

use crate::core::{Drift, Lease, Moment, Terms, Ttl};
use proptest::prelude::*;

use crate::{Ask, any_duration, any_moment, asks, at_millis, nanos, nanos_at};

pub(super) fn drifts() -> impl Strategy<Value = Drift> {
    let floor = prop_oneof![
        3 => (0..5_000_000u64).prop_map(Duration::from_nanos),
        1 => any_duration(),
    ];
    (0.0..1.0f64, floor).prop_map(|(factor, floor)| Drift::new(factor, floor).unwrap())
}

/// A moment of the first hundred years, and a time that has passed since then.
fn elapsed(longest: Duration) -> impl Strategy<Value = (Moment, Duration)> {
    let longest = longest.as_nanos() as u64;
    (0..3_000_000_000_000_000_000u64, 0..=longest).prop_map(|(started, elapsed)| {
        let started = Moment::from_origin(Duration::from_nanos(started));
        (started, Duration::from_nanos(elapsed))
    })
}

#[test]
fn ten_seconds_are_worth_9_898_milliseconds() {
    let ttl = Ttl::new(Duration::from_secs(10)).unwrap();
    let terms = Terms::new(ttl, Drift::default(), Duration::ZERO).unwrap();
    let lease = terms.lease(at_millis(1_000));
    assert_eq!(lease.deadline(), at_millis(10_898));
    assert_eq!(
        lease.validity(at_millis(1_050)),
        Duration::from_millis(9_848)
    );
}

#[test]
fn a_round_has_the_ttl_less_the_drift_and_the_smallest_validity_to_win() {
    let window = Ask::millis(1_000, 12, 300).terms().window();
    assert_eq!(window, Duration::from_millis(688));
}

#[test]
fn s02_a_lease_is_not_valid_at_its_deadline() {
    let lease = Lease::until(at_millis(100));
    assert!(lease.is_valid(at_millis(99)));
    assert!(!lease.is_valid(at_millis(100)));
    assert_eq!(lease.validity(at_millis(101)), Duration::ZERO);
}

#[test]
fn s02_the_smallest_validity_must_be_exceeded() {
    let terms = Ask::millis(100, 10, 30).terms();
    let started = at_millis(0);
    let last = at_millis(60);
    let just_before = Moment::from_origin(Duration::from_millis(60) - Duration::from_nanos(1));
    assert!(terms.lease_if_valid(started, just_before).is_some());
    assert_eq!(terms.lease_if_valid(started, last), None);
}

proptest! {
    #[test]
    fn s02_validity_is_exactly_ttl_minus_drift_minus_elapsed(
        (ttl, (started, elapsed)) in (1..=100_000u64).prop_flat_map(|millis| {
            let ttl = Duration::from_millis(millis);
            (Just(ttl), elapsed(ttl + ttl))
        }),
        drift in drifts(),
    ) {
        let ttl = Ttl::new(ttl).unwrap();
        let Ok(terms) = Terms::new(ttl, drift, Duration::ZERO) else { return Ok(()) };
        let now = started.after(elapsed);
        let exact = nanos(ttl.as_duration()) - nanos(drift.of(ttl)) - nanos(elapsed);
        prop_assert_eq!(nanos(terms.lease(started).validity(now)), exact.max(0));
        prop_assert_eq!(terms.lease(started).is_valid(now), exact > 0);
        prop_assert_eq!(terms.lease_if_valid(started, now).is_some(), exact > 0);
    }

    #[test]
    fn s02_never_a_lease_with_the_smallest_validity_or_less(
        (ask, (started, elapsed)) in asks().prop_flat_map(|ask| {
            let near = prop::sample::select(vec![ask.window(), ask.length(), ask.ttl])
                .prop_flat_map(|end| (Just(Moment::default()), {
                    let end = end.as_nanos() as u64;
                    (end.saturating_sub(2)..=end + 2).prop_map(Duration::from_nanos)
                }));
            (Just(ask), prop_oneof![near, elapsed(ask.ttl)])
        })
    ) {
        let terms = ask.terms();
        let now = started.after(elapsed);
        let left = nanos(ask.ttl) - nanos(ask.drift) - nanos(elapsed);
        let lease = terms.lease_if_valid(started, now);
        prop_assert_eq!(lease.is_some(), left > nanos(ask.min_validity));
        prop_assert_eq!(lease.is_some(), elapsed < terms.window());
        if let Some(lease) = lease {
            prop_assert_eq!(lease, terms.lease(started));
            prop_assert_eq!(nanos(lease.validity(now)), left);
        }
    }

    #[test]
    fn no_moment_overflows_and_no_lease_is_longer_for_it(
        asked in any_duration(), drift in drifts(), min_validity in any_duration(),
        started in any_moment(), now in any_moment(),
    ) {
        let terms = Ttl::new(asked).ok().and_then(|ttl| Terms::new(ttl, drift, min_validity).ok());
        let Some(terms) = terms else { return Ok(()) };
        let left = nanos(terms.ttl().as_duration()) - nanos(drift.of(terms.ttl()))
            - (nanos_at(now) - nanos_at(started));
        let lease = terms.lease(started);
        prop_assert!(nanos(lease.validity(now)) <= left.max(0));
        prop_assert!(nanos_at(lease.deadline()) <= nanos_at(now) + left);
        if let Some(won) = terms.lease_if_valid(started, now) {
            prop_assert_eq!(won, lease);
            prop_assert!(lease.validity(now) > min_validity);
        }
    }
}
