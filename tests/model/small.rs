//! What the small models share: time in ticks, and running the checker.

use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use redquorum::core::{Age, Drift, ExtendStep, Grant, Lease, Moment, Takeover, Terms, Ttl};
use stateright::{Checker, HasDiscoveries, Model};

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

pub(crate) fn terms(ttl: u8, drift: u8) -> Terms {
    let drift = Drift::new(0.0, ticks(drift)).unwrap();
    Terms::new(Ttl::new(ticks(ttl)).unwrap(), drift, Duration::ZERO).unwrap()
}

/// The takeover by a server of this age. It is dated half a tick early, so that a grant of the same tick can follow it.
pub(crate) fn takeover(age: u8, overlap: u8) -> Takeover {
    let half = ticks(1) / 2;
    Takeover::new(
        Age::known(ticks(age) + half, NOW),
        ticks(overlap) + half,
        NOW,
    )
}

/// A grant with so many ticks left. It arrived just after the takeover by a server of this age, unless it is older.
pub(crate) fn grant(left: u8, is_older: bool, age: u8) -> Grant {
    let mut grant = Grant::default();
    if left > 0 {
        let arrived = ago(if is_older { u8::MAX } else { age });
        grant.record(Lease::until(NOW.after(ticks(left))), arrived);
    }
    grant
}

/// The ticks left of a grant.
pub(crate) fn grant_left(grant: Grant) -> u8 {
    let has_ended = |tick: &u8| grant.step(None, NOW.after(ticks(*tick))) != ExtendStep::Extend;
    (0..u8::MAX).find(has_ended).unwrap()
}

/// Exhaustive breadth-first exploration.
pub(crate) trait Explore:
    Model<State: Clone + Debug + Hash + PartialEq + Send + Sync, Action: Clone + Debug + PartialEq>
    + Debug
    + Send
    + Sync
    + 'static
{
    fn explore(self, until: HasDiscoveries) -> impl Checker<Self> {
        let checker = self.checker().finish_when(until);
        let checker = checker.spawn_bfs().join();
        let states = checker.unique_state_count();
        println!("{:?}: {states} states", checker.model());
        checker
    }

    /// Asserts that every `always` property holds, and that every `sometimes` property is reached.
    fn holds(self) {
        self.explore(HasDiscoveries::AnyFailures)
            .assert_properties();
    }

    /// Asserts that this property has a counterexample, and prints it.
    fn violates(self, property: &'static str) {
        let checker = self.explore(HasDiscoveries::AnyOf([property].into()));
        let steps = checker.assert_any_discovery(property).into_actions();
        println!("{property:?} fails in {} steps: {steps:?}", steps.len());
    }
}
