//! Why masters do not count permits (S18).

use super::shared::shared;
use crate::main_model::exploration::explore_among;
use crate::main_model::promise::Promise;
use crate::main_model::setting::{Mutation, Setting};

/// Three clients have two permits, without any fault.
#[test]
fn s18_permits_that_masters_count() {
    let setting = Setting {
        shares: [false; 3],
        promises: &[Promise::OneHolder],
        expects: &[],
        mutation: Some(Mutation::PermitsCounted),
        ..shared("S18: masters count permits")
    };
    explore_among::<3, 3>(setting).breaks(Promise::OneHolder, 15);
}
