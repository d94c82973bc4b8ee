//! The arithmetic of moments, and how they are printed.

use std::time::Duration;

use proptest::prelude::*;

use crate::{any_duration, any_moment, at_millis, nanos, nanos_at};

#[test]
fn a_moment_is_printed_as_its_distance_from_the_origin() {
    assert_eq!(format!("{:?}", at_millis(1_500)), "Moment(1.5s)");
}

proptest! {
    #[test]
    fn moments_add_and_subtract_up_to_the_ends(
        a in any_moment(), b in any_moment(), delay in any_duration(),
    ) {
        prop_assert_eq!(nanos(a.since(b)), (nanos_at(a) - nanos_at(b)).max(0));
        let sum = nanos_at(a) + nanos(delay);
        prop_assert_eq!(nanos_at(a.after(delay)), sum.min(nanos(Duration::MAX)));
    }
}
