//! Which TTLs, time-outs and other settings are accepted, from a builder, a request or a `Config`.

use std::time::Duration;

use proptest::prelude::*;
use redquorum::core::InvalidTtl;
use redquorum::{
    Config, ConfigError, ExtendError, InvalidRequest, InvalidRetry, InvalidTime, LockError, Retry,
};
use serde_json::json;
use tokio::time::Instant;

use super::{read, refused, three};
use crate::helpers::*;
use crate::quarantine::take;
use crate::support::time::SECOND;

#[test]
fn s15_a_default_ttl_that_cannot_be_had_is_refused() {
    let too_long = Duration::from_millis(i64::MAX as u64 / 2 + 1);
    for ttl in [
        Duration::ZERO,
        Duration::from_micros(999),
        too_long,
        Duration::MAX,
    ] {
        let error = refused(three().ttl(ttl));
        assert_matches!(error, ConfigError::Ttl(InvalidTime::Ttl(_)));
    }
    for builder in [
        three().ttl(ms(2)),
        three().drift_floor(Duration::from_secs(10)),
        three().drift_floor(Duration::MAX),
        three().drift_factor(0.9).ttl(ms(20)),
        three().min_validity(Duration::from_secs(10)),
        three().min_validity(Duration::MAX),
    ] {
        let error = refused(builder);
        assert_matches!(error, ConfigError::Ttl(InvalidTime::Validity(_)));
    }
}

#[test]
fn s15_a_longest_ttl_that_redis_does_not_take_is_refused() {
    let longest = Duration::from_millis(i64::MAX as u64 / 2);
    three().max_ttl(longest).build().unwrap();
    let asked = longest + Duration::from_millis(1);
    let error = refused(three().max_ttl(asked));
    assert_eq!(error, ConfigError::MaxTtl(InvalidTtl::TooLong { asked }));
    assert_contains!(error, "max_ttl");
}

#[test]
fn a_drift_that_is_not_a_share_is_refused() {
    for factor in [-0.01, 1.0, 2.0, f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
        let error = refused(three().drift_factor(factor));
        assert_matches!(error, ConfigError::Drift(_));
    }
    assert!(three().drift_factor(0.0).build().is_ok());
    assert!(three().drift_factor(0.99).build().is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_retry_policy_that_would_spin_or_do_nothing_is_refused() {
    let retries = [
        Retry::default().base(Duration::ZERO),
        Retry::default().cap(Duration::ZERO),
        Retry::default().base(ms(10)).cap(ms(9)),
        Retry::default().attempts(0),
    ];
    let masters = masters::<3>();
    for retry in retries {
        let error = refused(builder(&masters).retry(retry));
        assert_matches!(error, ConfigError::Retry(_));
        let error = redlock(&masters).lock(KEY).retry(retry).await.unwrap_err();
        assert_matches!(error, LockError::Invalid(InvalidRequest::Retry(_)));
    }
    assert_eq!(
        refused(three().retry(retries[3])),
        ConfigError::Retry(InvalidRetry::NoAttempts)
    );
    assert_eq!(executed(&masters), [0; 3], "nothing was sent");
}

#[test]
fn time_outs_that_healthy_masters_would_fail_are_refused() {
    for short in [Duration::ZERO, ms(9), Duration::from_micros(9_999)] {
        for builder in [
            three().master_timeout(short),
            three().connect_timeout(short),
        ] {
            let error = refused(builder);
            assert_matches!(error, ConfigError::TimeoutTooShort { .. });
        }
    }
    let builder = three().master_timeout(ms(10)).connect_timeout(ms(10));
    assert!(builder.build().is_ok());
}

#[tokio::test(start_paused = true)]
async fn the_longest_times_work() {
    let masters = masters::<3>();
    let redlock = builder(&masters)
        .master_timeout(Duration::MAX)
        .connect_timeout(Duration::MAX)
        .wait(Duration::MAX)
        .retry(Retry::default().base(Duration::MAX).cap(Duration::MAX))
        .build()
        .unwrap();
    let longest = Duration::from_millis(i64::MAX as u64 / 2);
    let lock = redlock.lock(KEY).ttl(longest).await.unwrap();
    assert!(lock.extend(longest).await.is_ok());
    assert!(redlock.lock(KEY).try_once().await.is_err());
    masters[0].cut_off();
    lock.release().await.unwrap();
    masters[0].restart();
    assert_no_keys(&masters);
}

#[test]
fn settings_reach_the_builder_in_both_spellings() {
    for (key, good, bad) in [
        ("quorum", "1", "2"),
        ("ttl", "1m 30s", "1 30s"),
        ("wait", "100years", "18446744073709551615s 1000ms"),
        ("max-ttl", "5months", "5M"),
        ("max-ttl", "1H", "1s"),
        ("master-timeout", "1s", "1ms"),
        ("connect-timeout", "", "1ms"),
        ("restart-quarantine", "False", "maybe"),
        ("drift-factor", "0.02", "1"),
        ("drift-floor", "5ms", "1m"),
        ("min-validity", "1s", "1m"),
        ("retry-base", "1ms", "1s"),
        ("retry-cap", "1s", "1ms"),
        ("retry-attempts", "3", "0"),
        ("counter-life", "2d", "forever"),
        ("owner", "", &"x".repeat(65)),
    ] {
        for key in [key.to_owned(), key.replace('-', "_")] {
            read(json!({ "masters": "redis://h", &key: good })).expect(&key);
            read(json!({ "masters": "redis://h", &key: bad })).expect_err(&key);
        }
    }
    let settings = json!({ "wait": "forever", "max_hold": "forever", "drift-factor": 0, "ttl": null, "restart_quarantine": "off" });
    let config: Config = serde_json::from_value(settings).unwrap();
    assert_eq!(
        [config.wait, config.max_hold, config.ttl],
        [Some(Duration::MAX), Some(Duration::MAX), None]
    );
    assert_eq!(
        (config.drift_factor, config.restart_quarantine),
        (Some(0.0), Some(false))
    );
}

proptest! {
    #[test]
    fn no_value_panics_or_is_quoted(
        key in "masters|sentinel|cluster|ttl|wait|max-ttl|quorum|drift-factor|drift-floor|restart-quarantine",
        value in r"(redis://|unix:|[0-9]{1,21}|ns|[smhyM.,:/?#@ ]|\PC){0,8}( QZQZ)?",
    ) {
        let mut settings = json!({ "masters": "redis://h" });
        settings[&key] = value.into();
        if let Err(error) = read(settings) {
            prop_assert!(key == "masters" || !error.contains("QZQZ"), "{}", error);
        }
    }
}

pub(crate) const TOO_LONG: Duration = Duration::from_millis(i64::MAX as u64 / 2 + 1);

#[tokio::test(start_paused = true)]
async fn s15_a_ttl_that_cannot_be_had_is_refused_before_anything_is_sent() {
    let (masters, redlock) = masters_and_client::<3>();
    for ttl in [
        Duration::ZERO,
        Duration::from_micros(999),
        ms(1),
        ms(2),
        TOO_LONG,
        Duration::MAX,
    ] {
        let began = Instant::now();
        let refused = redlock.lock(KEY).ttl(ttl).await.unwrap_err();
        assert!(
            matches!(refused, LockError::Invalid(InvalidRequest::Time(_))),
            "{ttl:?}: {refused}"
        );
        assert_eq!(began.elapsed(), Duration::ZERO, "it did not wait");
    }
    assert_eq!(executed(&masters), [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn s13_longer_ttls_than_the_longest_are_refused_before_anything_is_sent() {
    let masters = masters::<3>();
    let builder = builder(&masters).ttl(SECOND).max_ttl(5 * SECOND);
    let redlock = builder.clone().build().unwrap();
    let too_long = InvalidTime::TooLong {
        asked: ms(5001),
        longest: 5 * SECOND,
    };
    let refused = take(&redlock, ms(5001)).await.unwrap_err();
    let LockError::Invalid(InvalidRequest::Time(reason)) = refused else {
        panic!("{refused}");
    };
    assert_eq!(reason, too_long);
    assert_eq!(executed(&masters), [0; 3]);

    let lock = take(&redlock, 5 * SECOND).await.unwrap();
    let before = executed(&masters);
    let refused = lock.extend(ms(5001)).await.unwrap_err();
    assert_matches!(refused, ExtendError::Invalid(reason) if reason == too_long);
    assert_eq!(executed(&masters), before);

    let refused = builder.ttl(ms(5001)).build().unwrap_err();
    assert_eq!(refused, ConfigError::Ttl(too_long));
}
