//! A job runs once, whichever version wrote its marker.

use futures::future::join_all;

use super::*;
use crate::support::wait::eventually;

const MODES: [&str; 2] = ["from-start", "until-success"];

#[tokio::test]
async fn s25_a_run_that_counts_makes_the_other_version_skip_and_no_other_run_does() {
    for versions in BOTH_WAYS {
        let (_fleet, [mut first, mut second]) = start_both(versions).await;
        let mut days = 350..;
        for (mode, result, counts) in [
            ("from-start", "ok", true),
            ("from-start", "fail", true),
            ("until-success", "ok", true),
            ("until-success", "fail", false),
        ] {
            for (other_mode, days) in MODES.into_iter().zip(&mut days) {
                // The name has both characters that a marker's key escapes.
                for job in [format!("once 5%:{days}"), format!("every {days}")] {
                    let own = format!("{job} {mode} {result}");
                    let other = format!("{job} {other_mode} ok");
                    let runs: [bool; 3] = [
                        first.answers(&own).await,
                        second.answers(&other).await,
                        first.answers(&own).await,
                    ];
                    assert_eq!(runs, [true, !counts, false], "{versions:?}: {own}; {other}");
                }
            }
        }
    }
}

#[tokio::test]
async fn s25_in_a_race_between_versions_one_client_runs_the_job() {
    let fleet = Fleet::start(3).await;
    let versions = [RELEASED, RELEASED, CURRENT, CURRENT];
    let mut clients = versions.map(|version| Client::start(version, &fleet));
    for name in 0..80 {
        // The bits of the name give every combination of modes.
        let race = clients
            .iter_mut()
            .enumerate()
            .map(async |(number, client)| {
                let mode = MODES[(name >> number) & 1];
                client
                    .answers::<bool>(&format!("once {name} {mode} ok"))
                    .await
            });
        let runs = join_all(race).await;
        assert_eq!(
            runs.iter().filter(|ran| **ran).count(),
            1,
            "{name}: {runs:?}"
        );
    }
}

#[tokio::test]
async fn s25_a_marker_of_one_version_lives_on_in_the_copies_of_the_other() {
    let marker = format!("{{{RESOURCE}}}:once:a:run");
    for versions in BOTH_WAYS {
        for mode in MODES {
            let (fleet, [mut first, mut second]) = start_both(versions).await;
            let order = format!("once a {mode} ok");
            assert!(first.answers::<bool>(&order).await);
            for master in fleet.iter() {
                // A request restores the marker only on the masters that have answered it.
                eventually("all masters have the marker", async || {
                    assert!(!second.answers::<bool>(&order).await, "{versions:?} {mode}");
                    let mut values = fleet.get(&marker).await.into_iter();
                    values.all(|value| value.is_some_and(|value| value.ends_with(b"-kept")))
                })
                .await;
                master.wipe().await;
            }
            assert!(!first.answers::<bool>(&order).await, "{versions:?} {mode}");
        }
    }
}

#[tokio::test]
async fn the_release_takes_the_record_of_a_failure_for_neither_a_marker_nor_a_lock() {
    let (fleet, [mut failing, mut released]) = start_both([CURRENT, RELEASED]).await;
    assert!(failing.answers::<bool>("once x until-success fail").await);
    let operator = current(&fleet).await;
    let runs = async || operator.last_runs(RESOURCE).await.unwrap();
    eventually("it is recorded", async || runs().await.failure.is_some()).await;
    for order in ["owners", "markers"] {
        let listed: Vec<serde::de::IgnoredAny> = released.answers(order).await;
        assert!(listed.is_empty(), "{order}: {listed:?}");
    }
    assert!(released.answers::<bool>("once x until-success ok").await);
    let success = runs().await.success.unwrap();
    assert_eq!(success.owner, "[::1]:client-released");
}
