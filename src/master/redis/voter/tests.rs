use super::*;
use crate::runtime::clock::Clock;

fn master_info() -> MasterInfo {
    let eligibility = Eligibility {
        clock: Clock::System,
        quarantine: Quarantine::of(Duration::ZERO),
        longest_overlap: Default::default(),
        voters: Arc::default(),
        is_quarantine_logged: Arc::default(),
        key_prefix: Arc::default(),
        accepted_risks: Default::default(),
        has_several_masters: false,
        only_looks: false,
        drift: Default::default(),
        on_warning: Arc::new(|_, _, _| {}),
    };
    MasterInfo::new(eligibility, 0, Route::parse("redis://a").unwrap())
}

fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// A master whose clock started at zero when the server started.
fn master(run_id: &str, uptime: u64) -> Info {
    Info {
        run_id: Some(run_id.into()),
        replid: Some(run_id.into()),
        uptime: Some(secs(uptime)),
        time: Some(secs(uptime)),
        ..Info::default()
    }
}

fn replica(uptime: u64) -> Info {
    Info {
        is_replica: true,
        ..master("a", uptime)
    }
}

fn promoted(uptime: u64) -> Info {
    Info {
        is_promoted: true,
        ..master("a", uptime)
    }
}

/// The age in seconds right after each of these replies and stamps.
fn ages<const N: usize>(answers: [(u64, Info, Option<u64>); N]) -> [u64; N] {
    let master_info = master_info();
    answers.map(|(answered, info, stamp)| {
        let answered = Moment::from_origin(secs(answered));
        let pause = StoredPause::of(&info, &master_info.eligibility);
        let stamp = stamp.map(|since| secs(since).into());
        let status = master_info.record_server(
            info,
            stamp,
            pause,
            Ledger::default(),
            "a",
            (answered, answered),
        );
        status.unwrap().server_term.age().at(answered).as_secs()
    })
}

#[test]
fn s16_the_generation_is_that_of_the_data_or_else_of_the_process() {
    let generation = |replid: Option<&str>, run_id: Option<&str>| {
        let reported = Info {
            run_id: run_id.map(Into::into),
            replid: replid.map(Into::into),
            ..Info::default()
        };
        reported.generation().as_deref().map(str::to_owned)
    };
    assert_eq!(generation(Some("c"), Some("a")), Some("c".into()));
    assert_eq!(generation(None, Some("a")), Some("a".into()));
    assert_eq!(generation(None, None), None);
}

#[test]
fn s13_a_process_is_as_old_as_the_first_connection_has_seen() {
    let reported = |uptime| master("a", uptime);
    assert_eq!(
        ages([(100, reported(7), None), (110, reported(17), None)]),
        [6, 16]
    );
    // The server's clock was set back.
    assert_eq!(
        ages([(100, reported(7), None), (110, reported(0), None)]),
        [6, 16]
    );
    let silent = || Info {
        uptime: None,
        ..master("a", 0)
    };
    assert_eq!(
        ages([(100, silent(), None), (110, silent(), None)]),
        [0, 10]
    );
}

#[test]
fn s13_another_process_is_young_however_old_it_says_to_be() {
    let again = master("b", 2000);
    let found = [(100, master("a", 1000), None), (101, again, None)];
    assert_eq!(ages(found), [999, 0]);
    let unknown = Info::default;
    assert_eq!(
        ages([(100, unknown(), None), (110, unknown(), None)]),
        [0, 0]
    );
}

#[test]
fn s13_a_replica_that_becomes_a_master_counts_from_when_it_is_seen_as_one() {
    let seen = [
        (200, replica(200), None),
        (210, promoted(210), Some(205)),
        (220, promoted(220), Some(205)),
    ];
    assert_eq!(ages(seen)[1..], [0, 10]);
    // A server that hides its promotion.
    let seen = [(200, replica(200), None), (210, master("a", 210), None)];
    assert_eq!(ages(seen)[1..], [0]);
}

#[test]
fn s13_a_server_first_seen_after_its_promotion_is_as_old_as_its_stamp() {
    let seen = [
        (0, promoted(1000), Some(990)),
        (5, promoted(1005), Some(990)),
    ];
    assert_eq!(ages(seen), [9, 14]);
    let unstamped = [(0, promoted(1000), None), (5, promoted(1005), None)];
    assert_eq!(ages(unstamped), [0, 5]);
}

#[test]
fn s13_a_server_that_keeps_all_is_as_old_as_its_data() {
    let seen = [
        (0, master("a", 1000), Some(0)),
        (5, master("b", 1), Some(0)),
        (6, master("c", 1006), Some(7)),
    ];
    assert_eq!(ages(seen), [999, 1004, 0]);
    // In this test, the server's clock equals its uptime.
    assert_eq!(ages([(0, master("b", 1000), Some(400))]), [599]);
}

#[test]
fn s13_the_uptime_counts_if_the_stamp_of_a_server_that_keeps_all_is_in_the_future() {
    assert_eq!(ages([(0, master("a", 60), Some(600))]), [59]);
}
