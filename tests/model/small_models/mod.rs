//! What the small models share: time in ticks, and running the checker.

mod failover {
    mod cluster;
    mod reclaim;
    mod switchover;
}
mod grant;
mod ledger;
mod membership;
mod once;
mod release;
mod repair;
mod streak;
mod tickets;
mod turns;
mod view;

use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use crate::core::{Drift, Lease, Moment, Terms, Ttl};
use stateright::{Checker, HasDiscoveries, Model};

use crate::budget;

/// The present. States store distances from it, so time is unbounded and the state space finite.
pub(crate) const NOW: Moment = ago(0);

pub(crate) const fn ticks(count: u8) -> Duration {
    Duration::from_millis(count as u64)
}

pub(crate) const fn ago(count: u8) -> Moment {
    Moment::from_origin(ticks(u8::MAX - count))
}

/// The ticks left of a lease.
pub(crate) fn left(lease: Lease) -> u8 {
    lease.validity(NOW).as_millis().try_into().unwrap()
}

pub(crate) fn count_down(ticks: &mut u8) {
    *ticks = ticks.saturating_sub(1);
}

pub(crate) fn drift(floor: u8) -> Drift {
    Drift::new(0.0, ticks(floor)).unwrap()
}

pub(crate) fn terms(ttl: u8, floor: u8) -> Terms {
    Terms::new(Ttl::new(ticks(ttl)).unwrap(), drift(floor), Duration::ZERO).unwrap()
}

/// Breadth-first exploration, which is exhaustive unless it has a [budget].
pub(crate) trait Explore:
    Model<State: Clone + Debug + Hash + PartialEq + Send + Sync, Action: Clone + Debug + PartialEq>
    + Debug
    + Send
    + Sync
    + 'static
{
    fn explore(self, until: HasDiscoveries) -> impl Checker<Self> {
        let checker = budget::limited(self.checker()).finish_when(until);
        let checker = checker.spawn_bfs().join();
        let states = checker.unique_state_count();
        let remark = budget::remark(&checker);
        println!("{:?}: {states} states{remark}", checker.model());
        checker
    }

    /// Asserts that every `always` property holds, and that every `sometimes` property is reached.
    fn holds(self) {
        self.explore(HasDiscoveries::AnyFailures)
            .assert_properties();
    }

    /// Asserts that no state has this `sometimes` property.
    fn never_reaches(self, property: &'static str) {
        let checker = self.explore(HasDiscoveries::AnyOf([property].into()));
        // This panics if the model has no such property.
        checker.model().property(property);
        checker.assert_no_discovery(property);
    }

    /// Asserts that this property has a counterexample, and prints it up to the first state that
    /// breaks the property.
    fn violates(self, property: &'static str) {
        let checker = self.explore(HasDiscoveries::AnyOf([property].into()));
        let holds = checker.model().property(property).condition;
        let path = checker.assert_any_discovery(property).into_vec();
        let steps: Vec<_> = path
            .into_iter()
            .map_while(|(state, action)| action.filter(|_| holds(checker.model(), &state)))
            .collect();
        println!("{property:?} fails in {} steps: {steps:?}", steps.len());
    }
}
