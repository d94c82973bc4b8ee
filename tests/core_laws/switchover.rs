//! The proof that a failover lost no write (S27), one condition at a time. Times are in
//! milliseconds, and a clock that is right shows the same as the client's.

use std::time::Duration;

use crate::core::Switchover::{Possible, Proved, ProvedIn, Unknown};
use crate::core::{
    Drift, Grant, History, Lease, Overlaps, Quarantine, Replication, Switchover, Term,
};

use crate::at_millis;
use crate::failover::{enter, takeover};
use crate::helpers::{ms, ttl};

const OVERLAPS: Overlaps = Overlaps {
    restart: Duration::ZERO,
    planned: Duration::from_secs(25),
    forced: Duration::from_secs(25),
};

/// When the old primary is confirmed for the last time.
const CONFIRMED: u64 = 20_000;

type Change = fn(&mut Replication);

fn changed(mut server: Replication, change: impl FnOnce(&mut Replication)) -> Replication {
    change(&mut server);
    server
}

fn old_primary() -> Replication {
    changed(Replication::default(), |server| {
        server.process = Some("old".into());
        server.id = Some("x".into());
    })
}

fn new_primary() -> Replication {
    changed(Replication::default(), |server| {
        server.process = Some("new".into());
        server.id = Some("y".into());
        server.previous = Some(("x".into(), 7));
    })
}

/// The old primary after a partial resync from the new one, with this time on its clock.
fn replica(time: u64) -> Replication {
    changed(new_primary(), |server| {
        server.process = old_primary().process;
        server.is_read_only = true;
        server.time = Some(ms(time));
    })
}

struct Client(History);

impl Client {
    /// Has known the old primary since 0 ms.
    fn of(old: &Replication, is_promoted: bool) -> Self {
        let mut client = Self(History::default());
        let term = client.find(old, is_promoted, 0);
        client.0.record_confirmation(term, at_millis(CONFIRMED));
        client
    }

    fn new() -> Self {
        Self::of(&old_primary(), false)
    }

    /// Has found the replica and the new primary at 21 s.
    fn after_failover() -> Self {
        let mut client = Self::new();
        client.step_down(21_000, 21_000);
        client.find(&new_primary(), true, 21_000);
        client
    }

    fn find(&mut self, server: &Replication, is_promoted: bool, now: u64) -> Term {
        let name = server.process.as_deref().unwrap_or_default();
        let term = enter(&mut self.0, name, is_promoted, OVERLAPS, now);
        self.0.record_primary(server.clone(), term);
        term
    }

    fn step_down(&mut self, time: u64, now: u64) {
        self.0.record_step_down(&replica(time), at_millis(now));
    }

    /// Finds this time on the new primary's clock.
    fn compare(&mut self, time: u64, asked: u64) {
        let server = changed(new_primary(), |server| server.time = Some(ms(time)));
        self.0.record_clock(&server, at_millis(asked));
    }

    /// Sees the server's clock go back by a second.
    fn see_jump(&mut self, server: &Replication, now: u64) {
        for time in [now + 1_000, now] {
            let now = at_millis(now);
            self.0.record_time(server, Some(ms(time)), Some(now), now);
        }
    }

    fn proof(&self, now: u64) -> Switchover {
        self.0
            .switchover(&new_primary(), Drift::default(), at_millis(now))
    }

    /// The age of the new primary once another client has proved this one.
    fn accept(&mut self, age: u64, now: u64) -> Option<Duration> {
        let now = at_millis(now);
        let term = self.0.continue_term(&new_primary(), ms(age), now)?;
        Some(term.age().at(now))
    }
}

#[test]
fn s27_a_proof_needs_the_step_down_and_a_comparison_of_the_clocks() {
    let mut client = Client::new();
    assert!(!client.0.has_previous_primary());
    assert_eq!(client.proof(21_000), Unknown);
    client.find(&new_primary(), true, 21_000);
    assert!(client.0.has_previous_primary());
    assert_eq!(client.proof(21_000), Possible);
    client.step_down(22_000, 22_000);
    assert_eq!(client.proof(22_000), Possible);
    client.compare(23_000, 23_000);
    assert_eq!(client.proof(23_000), Proved(ms(23_000)));
    client.find(&new_primary(), true, 24_000);
    assert_eq!(client.proof(24_000), Proved(ms(24_000)), "a reconnect");
}

#[test]
fn s27_the_old_primary_steps_down_within_six_seconds_of_its_confirmation() {
    for (now, before, after) in [
        (CONFIRMED + 6_000, Possible, Proved(ms(26_000))),
        (CONFIRMED + 6_001, Unknown, Unknown),
    ] {
        let mut client = Client::new();
        let term = client.find(&new_primary(), true, 21_000);
        client.0.record_confirmation(term, at_millis(now));
        assert_eq!(client.proof(now), before);
        client.step_down(now, now);
        client.compare(now, now);
        assert_eq!(client.proof(now), after);
    }
}

#[test]
fn s27_the_new_primary_is_found_within_ten_seconds_of_the_step_down() {
    for (found, expected) in [(31_000, Proved(ms(40_000))), (31_001, Unknown)] {
        let mut client = Client::new();
        client.step_down(21_000, 21_000);
        client.find(&new_primary(), true, found);
        client.compare(40_000, 40_000);
        assert_eq!(client.proof(40_000), expected);
    }
}

#[test]
fn s27_only_a_partial_resync_of_the_same_process_as_a_read_only_replica_is_a_step_down() {
    let changes: [Change; 6] = [
        |server| server.process = Some("restarted".into()),
        |server| server.is_read_only = false,
        |server| server.previous = None,
        |server| server.previous = Some(("other".into(), 7)),
        |server| server.previous = Some(("x".into(), 8)),
        |server| server.id = Some("third".into()),
    ];
    for change in changes {
        let server = changed(replica(21_000), change);
        let mut client = Client::new();
        client.find(&new_primary(), true, 21_000);
        client.0.record_step_down(&server, at_millis(21_000));
        client.compare(21_000, 21_000);
        assert_eq!(client.proof(30_000), Unknown, "{server:?}");
    }
}

#[test]
fn s27_a_server_without_a_process_id_may_have_restarted() {
    let nameless = |server| changed(server, |server| server.process = None);
    let mut client = Client::of(&nameless(old_primary()), false);
    client.find(&new_primary(), true, 21_000);
    let server = nameless(replica(21_000));
    client.0.record_step_down(&server, at_millis(21_000));
    client.compare(21_000, 21_000);
    assert_eq!(client.proof(30_000), Unknown);
}

#[test]
fn s27_a_step_down_to_another_successor_replaces_the_first() {
    let mut client = Client::new();
    let first = changed(replica(21_000), |server| server.id = Some("third".into()));
    client.0.record_step_down(&first, at_millis(21_000));
    client.step_down(22_000, 22_000);
    client.find(&new_primary(), true, 22_000);
    client.compare(22_000, 22_000);
    assert_eq!(client.proof(22_000), Proved(ms(22_000)));
}

#[test]
fn s27_a_proof_is_only_for_the_latest_primary_as_the_heir_of_the_one_before() {
    let changes: [Change; 4] = [
        |server| server.process = Some("sibling".into()),
        |server| server.id = Some("z".into()),
        |server| server.is_read_only = true,
        |server| server.previous = Some(("other".into(), 7)),
    ];
    for change in changes {
        let server = changed(new_primary(), change);
        let mut client = Client::after_failover();
        client.compare(21_000, 21_000);
        let now = at_millis(21_000);
        let proof = client.0.switchover(&server, Drift::default(), now);
        assert_eq!(proof, Unknown, "{server:?}");
        assert_eq!(client.0.continue_term(&server, ms(1), now), None);
    }
}

#[test]
fn s27_a_proof_waits_for_the_overlap_of_the_old_primary() {
    let mut client = Client::of(&old_primary(), true);
    client.step_down(21_000, 21_000);
    client.find(&new_primary(), true, 21_000);
    client.compare(21_000, 21_000);
    assert_eq!(client.proof(21_000), ProvedIn(ms(4_000)));
    assert_eq!(client.accept(60_000, 24_999), None);
    assert_eq!(client.proof(26_000), Proved(ms(1_000)));
    assert_eq!(client.accept(60_000, 26_000), Some(ms(1_000)));
}

#[test]
fn s27_each_millisecond_that_the_new_clock_may_be_ahead_delays_the_vote_by_200() {
    let mut client = Client::after_failover();
    client.compare(21_003, 21_000);
    assert_eq!(client.proof(21_000), ProvedIn(ms(600)));
    assert_eq!(client.proof(21_599), ProvedIn(ms(1)));
    assert_eq!(client.proof(21_600), Proved(ms(21_600)));
    for (factor, wait) in [(0.5, ms(600)), (0.001, ms(6_000)), (0.0, Duration::MAX)] {
        let drift = Drift::new(factor, Duration::ZERO).unwrap();
        let proof = client
            .0
            .switchover(&new_primary(), drift, at_millis(21_000));
        assert_eq!(proof, ProvedIn(wait), "{factor}");
    }
}

#[test]
fn s27_the_closest_comparison_of_the_clocks_counts() {
    let mut client = Client::after_failover();
    for (ahead, wait) in [(5, 900), (2, 300), (4, 300)] {
        client.compare(21_100 + ahead, 21_100);
        assert_eq!(client.proof(21_100), ProvedIn(ms(wait)));
    }
}

#[test]
fn s27_the_clocks_are_compared_by_a_later_question_to_the_successor() {
    let mut client = Client::after_failover();
    client.compare(20_999, 20_999);
    let other = changed(replica(21_000), |server| server.id = Some("third".into()));
    client.0.record_clock(&other, at_millis(21_000));
    assert_eq!(client.proof(21_000), Possible);
}

#[test]
fn s27_the_fastest_reply_of_the_old_primary_stands_for_its_clock() {
    let mut client = Client::new();
    client.find(&new_primary(), true, 21_000);
    // For how long the reply was on its way, and the wait since the first.
    for (now, delay, wait) in [(21_000, 5, 1_000), (21_100, 2, 400), (21_200, 4, 400)] {
        client.step_down(now - delay, now);
        client.compare(now, now);
        assert_eq!(client.proof(now), ProvedIn(ms(21_000 + wait - now)));
    }
}

#[test]
fn s27_a_reply_that_is_no_faster_does_not_void_a_question_on_its_way() {
    let mut client = Client::after_failover();
    client.step_down(21_200, 21_200);
    client.compare(21_100, 21_100);
    assert_eq!(client.proof(21_200), Proved(ms(21_200)));
}

#[test]
fn s27_a_jump_of_either_clock_allows_no_proof() {
    let other = changed(replica(0), |server| server.process = Some("other".into()));
    for (server, counts) in [(new_primary(), true), (replica(0), true), (other, false)] {
        let mut client = Client::after_failover();
        client.compare(21_000, 21_000);
        client.see_jump(&server, 22_000);
        assert_eq!(client.0.has_clock_jumped(), counts, "{server:?}");
        assert_eq!(client.proof(22_000) == Unknown, counts, "{server:?}");
        assert_eq!(client.accept(1, 22_000).is_none(), counts, "{server:?}");
    }
}

#[test]
fn s27_a_jump_long_before_the_step_down_is_ignored() {
    for (jumped, expected) in [(14_999, Proved(ms(21_000))), (15_000, Unknown)] {
        let mut client = Client::new();
        client.see_jump(&old_primary(), jumped);
        client.step_down(21_000, 21_000);
        client.find(&new_primary(), true, 21_000);
        client.compare(21_000, 21_000);
        assert_eq!(client.proof(21_000), expected);
    }
}

#[test]
fn s27_the_proof_of_another_client_counts_for_no_more_than_is_known_of_the_old_primary() {
    let accept = |age| Client::after_failover().accept(age, 22_000);
    assert_eq!(accept(5_000), Some(ms(5_000)));
    assert_eq!(accept(60_000), Some(ms(22_000)));
    let mut newcomer = Client::of(&new_primary(), true);
    assert_eq!(newcomer.accept(60_000, 22_000), Some(ms(60_000)));
    let mut behind = Client::new();
    assert_eq!(behind.accept(60_000, 22_000), None);
}

#[test]
fn s27_the_new_primary_inherits_the_vote_and_the_rest_of_the_quarantine() {
    let mut client = Client::after_failover();
    let now = at_millis(22_000);
    let quarantine = Quarantine::of(ms(30_000));
    let grant = Grant::acquired(
        Lease::until(at_millis(23_000)),
        at_millis(CONFIRMED),
        Default::default(),
    );
    let state = |term: Term| {
        (
            term.is_continued(),
            term.votes_in(quarantine, ttl(1_000), now),
            grant.counts_in_quarantine(takeover(term), now),
        )
    };
    let before = client.find(&new_primary(), true, 22_000);
    assert_eq!(state(before), (false, ms(54_000), false));
    client.accept(22_000, 22_000);
    let after = client.find(&new_primary(), true, 22_000);
    assert_eq!(state(after), (true, ms(8_000), true));
    assert!(grant.allows_reclaim(takeover(after), now));
    assert!(after.is_same(before));
}

#[test]
fn s27_a_proof_does_not_reach_a_later_term() {
    let mut client = Client::after_failover();
    enter(&mut client.0, "third", true, OVERLAPS, 22_000);
    client.accept(22_000, 22_000);
    assert!(!enter(&mut client.0, "third", true, OVERLAPS, 23_000).is_continued());
}
