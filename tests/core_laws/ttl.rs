//! Which TTLs are accepted: whole milliseconds in the range of Redis, with some validity left
//! after the drift (S2, S15).

use std::time::Duration;

use crate::core::{Drift, InvalidTerms, InvalidTtl, Terms, Ttl};
use proptest::prelude::*;

use crate::lease::drifts;
use crate::{any_duration, nanos};

#[test]
fn s15_a_ttl_below_a_millisecond_is_refused() {
    for asked in [Duration::ZERO, Duration::from_nanos(999_999)] {
        assert_eq!(Ttl::new(asked), Err(InvalidTtl::TooShort { asked }));
    }
    assert_eq!(Ttl::new(Duration::from_millis(1)).unwrap().as_millis(), 1);
}

#[test]
fn s15_a_ttl_beyond_the_range_of_redis_is_refused() {
    let last = Ttl::MAX.as_duration() + Duration::from_nanos(999_999);
    assert_eq!(Ttl::new(last), Ok(Ttl::MAX));
    for asked in [last + Duration::from_nanos(1), Duration::MAX] {
        assert_eq!(Ttl::new(asked), Err(InvalidTtl::TooLong { asked }));
    }
}

#[test]
fn the_longest_ttl_can_be_added_to_a_clock_of_63_bits() {
    let clock_in_the_year_3000 = 32_503_680_000_000i64;
    let ttl = i64::try_from(Ttl::MAX.as_millis()).unwrap();
    assert!(clock_in_the_year_3000.checked_add(ttl).is_some());
}

#[test]
fn a_refusal_says_what_to_ask_for() {
    let refusal = Ttl::new(Duration::from_micros(500)).unwrap_err();
    assert_eq!(
        refusal.to_string(),
        "a TTL of 500µs has no whole millisecond; ask for at least 1 ms"
    );
}

#[test]
fn s15_a_ttl_that_is_not_above_its_drift_is_refused() {
    let drift = Drift::new(0.01, Duration::from_millis(2)).unwrap();
    let terms = |millis| {
        let ttl = Ttl::new(Duration::from_millis(millis)).unwrap();
        Terms::new(ttl, drift, Duration::ZERO)
    };
    assert_eq!(
        terms(2).unwrap_err().to_string(),
        "a TTL of 2ms leaves no usable validity: the drift is 2.02ms and the validity must be \
         more than 0ns; ask for a longer TTL"
    );
    assert!(terms(3).is_ok());
}

#[test]
fn s15_a_ttl_that_leaves_no_more_than_the_smallest_validity_is_refused() {
    let ttl = Ttl::new(Duration::from_millis(100)).unwrap();
    let drift = Drift::new(0.0, Duration::from_millis(10)).unwrap();
    let left = Duration::from_millis(90);
    assert!(Terms::new(ttl, drift, left).is_err());
    assert!(Terms::new(ttl, drift, left - Duration::from_nanos(1)).is_ok());
}

proptest! {
    #[test]
    fn s02_a_ttl_is_what_is_sent_whole_milliseconds(asked in any_duration()) {
        let millis = asked.as_nanos() / 1_000_000;
        match Ttl::new(asked) {
            Ok(ttl) => {
                prop_assert_eq!(u128::from(ttl.as_millis()), millis);
                prop_assert_eq!(ttl.as_duration().as_nanos(), millis * 1_000_000);
                prop_assert!(ttl.as_duration() <= asked);
            }
            Err(InvalidTtl::TooShort { .. }) => prop_assert!(millis < 1),
            Err(_) => prop_assert!(millis > u128::from(Ttl::MAX.as_millis())),
        }
    }

    #[test]
    fn s15_terms_are_refused_exactly_when_nothing_usable_is_left(
        asked in any_duration(), drift in drifts(), min_validity in any_duration(),
    ) {
        let Ok(ttl) = Ttl::new(asked) else { return Ok(()) };
        let allowance = drift.of(ttl);
        let left = nanos(ttl.as_duration()) - nanos(allowance);
        match Terms::new(ttl, drift, min_validity) {
            Ok(terms) => {
                prop_assert!(left > nanos(min_validity));
                prop_assert_eq!(nanos(terms.window()), left - nanos(min_validity));
                prop_assert_eq!(terms.ttl(), ttl);
            }
            Err(refusal) => {
                prop_assert!(left <= nanos(min_validity));
                let said = InvalidTerms { ttl: ttl.as_duration(), drift: allowance, min_validity };
                prop_assert_eq!(refusal, said);
            }
        }
    }
}
