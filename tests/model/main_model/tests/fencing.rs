//! Fencing tokens: they increase in the order of the owners (S16).
//!
//! Nothing else is looked at here, but where a setting says so: what the second
//! round has to do with the other promises is small. With 1 tick, TTL and
//! quarantine are the least.
//!
//! Beside the main model's faults, counters diverge, expire, are lost or come back older, and
//! clocks are skewed. Tokens must differ even if a clock jump gives a lock two holders.

use crate::main_model::event::Event::*;
use crate::main_model::exploration::explore;
use crate::main_model::promise::Promise;
use crate::main_model::setting::{Mutation, Setting};

/// Counters that former rounds have left one apart.
const APART: &[Option<u8>] = &[Some(0), Some(1)];

/// Those that are missing too, or further apart than two rounds can count.
const ANYHOW: &[Option<u8>] = &[None, Some(0), Some(1), Some(3)];

fn fenced(name: &'static str) -> Setting {
    Setting {
        fenced: true,
        ttl: [1, 1],
        quarantine: 1,
        promises: &[Promise::TokensIncrease],
        expects: &[GrantedA, GrantedB, SecondRound],
        ..Setting::new(name)
    }
}

fn broken(name: &'static str) -> Setting {
    Setting {
        expects: &[],
        ..fenced(name)
    }
}

#[test]
fn s16_a_second_round_keeps_the_other_promises() {
    let setting = Setting {
        reasks: 1,
        promises: &Promise::ALL,
        expects: &[
            GrantedA,
            GrantedB,
            GrantedByAskingAgain,
            SecondRound,
            SecondRoundLost,
            LateGrantFenced,
            LateGrantReleased,
        ],
        ..fenced("S16: 1+1 rounds, all promises")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s16_counters_that_came_apart() {
    let setting = Setting {
        counters: APART,
        ..fenced("S16: 1+1 rounds, counters apart")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s16_a_master_that_forgets_its_counter() {
    let setting = Setting {
        crashes: 1,
        expects: &[GrantedA, GrantedB, SecondRound, QuarantineRefused],
        ..fenced("S16: 1+1 rounds, 1 crash")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s16_a_master_that_comes_back_with_an_older_counter() {
    let setting = Setting {
        reverts: 1,
        counters: &[Some(0)],
        expects: &[
            GrantedA,
            GrantedB,
            SecondRound,
            QuarantineRefused,
            OldNotCounted,
            OldNotRaised,
        ],
        ..fenced("S16: 1+1 rounds, 1 counter comes back older")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s16_counters_that_expire() {
    let setting = Setting {
        counter_life: 2,
        expects: &[GrantedA, GrantedB, SecondRound, CounterExpired],
        ..fenced("S16: 1+1 rounds, counters expire after 2")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s16_no_second_round() {
    let setting = Setting {
        counters: APART,
        mutation: Some(Mutation::NoSecondRound),
        ..broken("S16: no second round")
    };
    explore::<3>(setting).breaks(Promise::TokensIncrease, 11);
}

#[test]
fn s16_a_second_round_that_nobody_waits_for() {
    let setting = Setting {
        counters: APART,
        mutation: Some(Mutation::SecondRoundUnawaited),
        ..broken("S16: second round not awaited")
    };
    explore::<3>(setting).breaks(Promise::TokensIncrease, 11);
}

#[test]
fn s16_no_seed_for_a_counter_that_was_forgotten() {
    let setting = Setting {
        crashes: 1,
        mutation: Some(Mutation::NoSeed),
        ..broken("S16: no seed after a crash")
    };
    explore::<3>(setting).breaks(Promise::TokensIncrease, 12);
}

#[test]
fn s16_an_older_counter_is_counted_on() {
    let setting = Setting {
        reverts: 1,
        counters: &[Some(0)],
        mutation: Some(Mutation::OldCounted),
        ..broken("S16: an older counter is counted on")
    };
    explore::<3>(setting).breaks(Promise::TokensIncrease, 12);
}

#[test]
fn s16_no_seed_for_a_counter_that_expired() {
    let setting = Setting {
        counter_life: 2,
        mutation: Some(Mutation::NoSeed),
        ..broken("S16: no seed after expiry")
    };
    explore::<3>(setting).breaks(Promise::TokensIncrease, 12);
}

#[test]
#[ignore = "deep"]
fn s16_deep_clocks_apart_by_less_than_the_quarantine() {
    let setting = Setting {
        crashes: 1,
        skew: 1,
        quarantine: 2,
        ..fenced("S16: clocks 1 apart, quarantine 2, 1 crash")
    };
    explore::<3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s16_deep_clocks_apart_by_the_quarantine() {
    let setting = Setting {
        crashes: 1,
        skew: 1,
        ..broken("S16: clocks apart by the quarantine")
    };
    explore::<3>(setting).breaks(Promise::TokensIncrease, 14);
}

#[test]
#[ignore = "deep"]
fn s16_deep_clocks_apart_by_less_than_a_counter_lives() {
    let setting = Setting {
        counter_life: 2,
        skew: 1,
        ..fenced("S16: clocks 1 apart, counters expire after 2")
    };
    explore::<3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s16_deep_clocks_apart_by_what_a_counter_lives() {
    let setting = Setting {
        counter_life: 1,
        skew: 1,
        ..broken("S16: clocks apart by a counter's life")
    };
    explore::<3>(setting).breaks(Promise::TokensIncrease, 13);
}

#[test]
#[ignore = "deep"]
fn s16_deep_a_longer_ttl() {
    let setting = Setting {
        ttl: [2, 2],
        promises: &Promise::ALL,
        counters: APART,
        ..fenced("S16: 1+1 rounds, TTL 2, counters apart, all promises")
    };
    explore::<3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s16_deep_two_rounds() {
    let setting = Setting {
        rounds: [2, 1],
        counters: APART,
        ..fenced("S16: 2+1 rounds, counters apart")
    };
    explore::<3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s16_deep_a_crash_and_any_counters() {
    let setting = Setting {
        crashes: 1,
        counters: ANYHOW,
        ..fenced("S16: 1+1 rounds, any counters, 1 crash")
    };
    explore::<3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s16_deep_an_older_counter_and_counters_apart() {
    let setting = Setting {
        reverts: 1,
        counters: APART,
        ..fenced("S16: 1+1 rounds, counters apart, 1 comes back older")
    };
    explore::<3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s16_deep_two_older_counters() {
    let setting = Setting {
        reverts: 2,
        counters: &[Some(0)],
        ..fenced("S16: 1+1 rounds, 2 counters come back older")
    };
    explore::<3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s16_deep_an_older_counter_and_a_crash() {
    let setting = Setting {
        reverts: 1,
        crashes: 1,
        counters: &[Some(0)],
        ..fenced("S16: 1+1 rounds, 1 crash, 1 counter comes back older")
    };
    explore::<3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s16_deep_an_older_counter_after_two_rounds() {
    let setting = Setting {
        rounds: [2, 1],
        reverts: 1,
        counters: &[Some(0)],
        ..fenced("S16: 2+1 rounds, 1 counter comes back older")
    };
    explore::<3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s16_deep_an_older_counter_and_clocks_apart_by_less_than_the_quarantine() {
    let setting = Setting {
        reverts: 1,
        skew: 1,
        quarantine: 2,
        ..fenced("S16: clocks 1 apart, quarantine 2, 1 counter comes back older")
    };
    explore::<3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s16_deep_an_older_counter_and_clocks_apart_by_the_quarantine() {
    let setting = Setting {
        reverts: 1,
        skew: 1,
        ..broken("S16: clocks apart by the quarantine, 1 counter comes back older")
    };
    explore::<3>(setting).breaks(Promise::TokensIncrease, 14);
}

#[test]
#[ignore = "deep"]
fn s16_deep_two_crashes() {
    let setting = Setting {
        crashes: 2,
        ..fenced("S16: 1+1 rounds, 2 crashes")
    };
    explore::<3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s16_deep_a_lost_connection_that_goes_astray() {
    let setting = Setting {
        reconnects: 1,
        kills: false,
        counters: APART,
        expects: &[GrantedA, GrantedB, SecondRound, StrayExecuted],
        ..fenced("S16: 1+1 rounds, 1 connection lost and astray")
    };
    explore::<3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s16_deep_an_extension_and_counters_that_expire() {
    let setting = Setting {
        extensions: [1, 0],
        crashes: 1,
        counter_life: 1,
        expects: &[GrantedA, GrantedB, SecondRound, Renewed, CounterExpired],
        ..fenced("S16: 1+1 rounds, 1 extension, 1 crash, counters expire after 1")
    };
    explore::<3>(setting).holds();
}

/// Where a clock jumps past the lease, the second owner may learn that it has the lock before the
/// first, who then has the lesser token.
#[test]
#[ignore = "deep"]
fn s16_deep_two_owners_at_once_in_another_order() {
    let setting = Setting {
        jumps: 1,
        counters: APART,
        ..broken("S16: a clock jumps")
    };
    explore::<3>(setting).breaks(Promise::TokensIncrease, 11);
}

#[test]
#[ignore = "deep"]
fn s16_deep_two_owners_at_once_have_two_tokens() {
    let setting = Setting {
        jumps: 1,
        counters: APART,
        promises: &[Promise::TokensDiffer],
        expects: &[GrantedA, GrantedB, SecondRound, ExpiredEarly],
        ..fenced("S16: a clock jumps, two tokens")
    };
    explore::<3>(setting).holds();
}

/// A master that grants late can have a counter above the token.
#[test]
#[ignore = "deep"]
fn s16_deep_a_master_that_is_above_the_token_says_yes() {
    let setting = Setting {
        jumps: 1,
        counters: APART,
        promises: &[Promise::TokensDiffer],
        mutation: Some(Mutation::RaisedAbove),
        ..broken("S16: a clock jumps, yes from above")
    };
    explore::<3>(setting).breaks(Promise::TokensDiffer, 16);
}
