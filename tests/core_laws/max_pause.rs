//! A quarantine that `max_pause` limits: when a server votes, and how often it is repaired.

use crate::core::record::TakeStatus;
use crate::core::{Age, LimitedPause, Term};

use crate::at_millis;
use crate::failover::QUARANTINE;
use crate::helpers::{Servers, granted, held, ms, set, ttl};

#[test]
fn s13_with_a_limit_a_server_votes_once_it_is_that_old_and_its_pause_is_over() {
    let now = at_millis(100);
    let term = Term::new(Age::since(at_millis(0)), ms(500), now);
    let running = LimitedPause::Running(Age::since(at_millis(50)));
    for (limit, pause, expected) in [
        (None, LimitedPause::Over, 1_400),
        (Some(300), LimitedPause::Over, 200),
        (Some(100), LimitedPause::Over, 0),
        (Some(300), running, 250),
        (Some(300), LimitedPause::NotBegun, 300),
        (Some(300), LimitedPause::Forbidden, 1_400),
        (Some(9_000), LimitedPause::NotBegun, 1_400),
    ] {
        let quarantine = QUARANTINE.with_max_pause(limit.map(ms));
        let left = term.with_pause(pause).votes_in(quarantine, ttl(1_000), now);
        assert_eq!(left, ms(expected), "{limit:?}, {pause:?}");
    }
}

#[test]
fn s20_with_a_limited_pause_the_repairs_of_a_restarted_master_stay_frequent() {
    for (limit, restarted, longest) in [
        (Some(ms(300)), &[0][..], 160),
        (Some(ms(300)), &[], 2_500),
        (None, &[0], 2_500),
    ] {
        let mut record = held([granted(0), TakeStatus::Missed, granted(0)]);
        let mut servers = Servers::replaced(restarted, 0);
        servers.quarantine = servers.quarantine.with_max_pause(limit);
        let now = at_millis(200);
        let pauses = (0..20).map(|_| {
            record.schedule_repairs(&servers, now, set(&[0, 1]));
            let pause = record.repair_due_in(&servers, now);
            record.record_repair(now);
            pause
        });
        assert_eq!(pauses.max(), Some(Some(ms(longest))), "{limit:?}");
    }
}
