use std::iter::successors;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn live(names: &[&str]) -> Replicas {
    Replicas {
        listed: names.len() as u64,
        lines: names.iter().map(|name| ((*name).into(), true)).collect(),
    }
}

fn fleet(connections: u32, jitter: f64) -> Fleet {
    Fleet {
        connections,
        jitter,
    }
}

fn counted(now: Instant, names: &[&str]) -> Schedule {
    let mut schedule = Schedule::default();
    schedule.record_count(now, now, &live(names));
    schedule
}

/// The seconds at which a client checks the address of a primary without replicas.
fn checks(fleet: Fleet) -> Vec<f64> {
    let start = Instant::now();
    let schedule = counted(start, &[]);
    let next = |last: &Instant| schedule.next_check(*last, fleet);
    let seconds = |time: Instant| (time - start).as_secs_f64();
    successors(next(&start), next).map(seconds).collect()
}

/// After how many whole seconds the early check is due, if it is within an hour.
fn early_check(schedule: &Schedule, now: Instant, fleet: Fleet) -> Option<u32> {
    (0..3_600).find(|second| {
        schedule
            .early_check(now + SECOND * *second, fleet)
            .is_some()
    })
}

#[test]
fn s13_checks_get_rarer_but_stay_within_the_overlap_for_an_hour() {
    for (connections, jitter) in [(0, 0.0), (2, 1.0), (160, 0.0), (160, 1.0)] {
        let checks = checks(fleet(connections, jitter));
        let gaps: Vec<f64> = checks.windows(2).map(|two| two[1] - two[0]).collect();
        assert!(gaps.is_sorted_by(|a, b| *a <= b + 1e-6));
        assert!(gaps.iter().all(|gap| *gap <= 12.0 + 1e-6));
        assert!((3_588.0..=3_600.0).contains(checks.last().unwrap()));
    }
}

#[test]
fn p5_a_fleet_of_any_size_checks_about_20_times_a_second_at_most() {
    for clients in [64, 240, 1_000, 5_000] {
        let mut in_ten_seconds = [0; 361];
        for client in 0..clients {
            for time in checks(fleet(clients, f64::from(client) / f64::from(clients))) {
                in_ten_seconds[time as usize / 10] += 1;
            }
        }
        let (most, all) = (in_ten_seconds.iter().max(), in_ten_seconds.iter().sum());
        assert!(most <= Some(&320), "{clients}: {most:?}");
        assert!((1..=23 * 3_600).contains(&all), "{clients}: {all}");
    }
    assert_eq!(checks(fleet(u32::MAX, 1.0)), [0.0; 0]);
}

#[test]
fn checks_end_when_all_replicas_are_back_and_each_loss_starts_another_hour() {
    let (start, mut schedule) = (Instant::now(), Schedule::default());
    for (minute, found, is_checked) in [
        (0, &["a", "b"][..], false),
        (1, &["a"], true),
        (2, &["a", "b"], false),
        (3, &["a", "c"], true),
        (62, &["a", "c"], true),
        (64, &["a", "c"], false),
        (65, &["c"], true),
    ] {
        let now = start + SECOND * 60 * minute;
        schedule.record_count(now, now, &live(found));
        let next = schedule.next_check(now, fleet(2, 0.5));
        assert_eq!(next.is_some(), is_checked, "minute {minute}");
    }
}

#[test]
fn s13_only_a_later_count_of_all_replicas_spares_the_check_after_a_hang() {
    let last = fleet(10_000, 1.0);
    // The length of the hang, the time until the count, its result, and the time until the check.
    for (hang, pause, found, expected) in [
        (1, 0, &["a", "b"][..], None),
        (2, 2, &["a", "b"], None),
        (2, 1, &["a", "b"], Some(10)),
        (2, 2, &["a"], Some(7)),
        (9, 2, &["a", "c"], Some(3)),
        (60, 2, &[], Some(3)),
    ] {
        let began = Instant::now();
        let (mut schedule, resumed) = (counted(began, &["a", "b"]), began + SECOND * hang);
        schedule.record_hang(resumed, began, last);
        assert_eq!(schedule.wants_count(resumed + 2 * SECOND, began), hang >= 2);
        let asked = resumed + SECOND * pause;
        schedule.record_count(asked, asked, &live(found));
        let due = early_check(&schedule, resumed, last);
        assert_eq!(due, expected, "{hang}, {pause}, {found:?}");
    }
}

#[test]
fn p5_only_a_large_fleet_delays_its_checks_and_only_from_the_fourth_hang_on() {
    for (connections, expected) in [(160, [10; 5]), (2_000, [10, 10, 10, 74, 98])] {
        let (mut now, last) = (Instant::now(), fleet(connections, 1.0));
        let mut schedule = counted(now, &[]);
        let delays = expected.map(|_| {
            let began = now;
            now += 2 * SECOND;
            schedule.record_hang(now, began, last);
            schedule.record_check(began, last);
            let delay = early_check(&schedule, now, last).expect("an earlier dial is of no use");
            now += SECOND * delay;
            schedule.record_check(now, last);
            delay
        });
        assert_eq!(delays, expected);
    }
}

#[test]
fn p5_a_check_that_runs_into_the_next_hang_counts_towards_the_three() {
    let (mut now, last) = (Instant::now(), fleet(2_000, 1.0));
    let mut schedule = counted(now, &[]);
    schedule.record_hang(now + 2 * SECOND, now, last);
    now += 2 * SECOND;
    let delays = [(); 5].map(|()| {
        let delay = early_check(&schedule, now, last).expect("the last dial was too early");
        let dialled = now + SECOND * delay;
        now = dialled + 8 * SECOND;
        schedule.record_hang(now, dialled, last);
        // Each tick reports the last check again.
        (0..3).for_each(|_| schedule.record_check(dialled, last));
        delay
    });
    assert_eq!(delays, [10, 0, 0, 76, 92]);
}
