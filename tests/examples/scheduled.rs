//! `examples/scheduled/`: its schedule on paused time, and the program on real masters.

#[path = "../../examples/scheduled/schedule.rs"]
mod schedule;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures::future::join_all;
use jiff::ZonedDateTime;
use redquorum::{MemoryMaster, Redlock};
use rustix::process::Signal;
use tokio::time::{Instant, sleep};

use crate::masters::Masters;
use crate::program::{Log, Program};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);

/// A service with three replicas, and a wall clock that follows paused time.
struct Service {
    masters: [MemoryMaster; 3],
    began: (Instant, ZonedDateTime),
    failures_left: Cell<usize>,
    /// The day for which each run was, and when it began.
    runs: RefCell<Vec<String>>,
}

impl Service {
    fn at(local_time: &str) -> Self {
        let began = format!("{local_time}[Europe/Berlin]").parse().unwrap();
        Self {
            masters: ["a", "b", "c"].map(MemoryMaster::new),
            began: (Instant::now(), began),
            failures_left: Cell::new(0),
            runs: RefCell::default(),
        }
    }

    fn now(&self) -> ZonedDateTime {
        &self.began.1 + self.began.0.elapsed()
    }

    async fn work(&self, due: &ZonedDateTime) -> anyhow::Result<()> {
        let run = format!("{} at {}", due.day(), self.now().strftime("%d %R"));
        self.runs.borrow_mut().push(run);
        sleep(MINUTE).await;
        let left = self.failures_left.get();
        self.failures_left.set(left.saturating_sub(1));
        anyhow::ensure!(left == 0, "the database is down");
        Ok(())
    }

    /// Starts the replicas, and drains them after this time. Returns the runs that they began.
    async fn run_for(&self, time: Duration, cron: &str) -> Vec<String> {
        let replica = async |_| {
            let builder = Redlock::builder().memory_masters(&self.masters);
            let (redlock, cron) = (builder.build().unwrap(), cron.parse().unwrap());
            let work = async |due: &ZonedDateTime| self.work(due).await;
            let scheduled = schedule::keep_schedule(&redlock, &cron, || self.now(), work);
            let stopping = async {
                sleep(time).await;
                redlock.drain(2 * MINUTE).await.unwrap();
            };
            tokio::join!(scheduled, stopping).0.unwrap();
        };
        join_all((0..3).map(replica)).await;
        self.runs.take()
    }
}

#[tokio::test(start_paused = true)]
async fn each_night_has_one_run_at_the_local_time_when_the_clocks_change() {
    for (start, cron, expected) in [
        (
            "2027-03-27T12:00:00.25",
            "0 3 * * *",
            ["27 at 27 12:00", "28 at 28 03:00", "29 at 29 03:00"],
        ),
        // On the 28th, 02:30 does not exist.
        (
            "2027-03-27T12:00",
            "30 2 * * *",
            ["27 at 27 12:00", "28 at 28 03:00", "29 at 29 02:30"],
        ),
        // On the 31st, 02:30 comes twice.
        (
            "2027-10-30T12:00",
            "30 2 * * *",
            ["30 at 30 12:00", "31 at 31 02:30", "1 at 01 02:30"],
        ),
    ] {
        assert_eq!(Service::at(start).run_for(48 * HOUR, cron).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_catches_up_on_the_latest_run_and_repeats_none() {
    let service = Service::at("2027-01-10T12:00");
    let run_for_an_hour = async || service.run_for(HOUR, "0 3 * * *").await;
    assert_eq!(run_for_an_hour().await, ["10 at 10 12:00"]);
    assert_eq!(run_for_an_hour().await, [""; 0]);
    sleep(40 * HOUR).await;
    assert_eq!(run_for_an_hour().await, ["12 at 12 06:00"]);
}

#[tokio::test(start_paused = true)]
async fn a_restart_in_the_hour_that_comes_twice_repeats_no_run() {
    let service = Service::at("2027-10-31T02:40+02:00");
    let run_for_an_hour = async || service.run_for(HOUR, "30 2 * * *").await;
    assert_eq!(run_for_an_hour().await, ["31 at 31 02:40"]);
    assert_eq!(run_for_an_hour().await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_run_that_fails_on_all_replicas_is_tried_again_until_it_succeeds() {
    let service = Service::at("2027-01-10T03:00");
    service.failures_left.set(3);
    let runs = service.run_for(HOUR, "0 3 * * *").await;
    let minutes = ["00", "01", "02", "06"];
    assert_eq!(runs, minutes.map(|minute| format!("10 at 10 03:{minute}")));
}

#[tokio::test]
async fn the_program_catches_up_and_stops_at_sigterm() {
    let masters = Masters::start(&["--appendonly", "yes"]).await;
    let log = Log::new();
    let mut service = Program::start(&mut masters.example("scheduled"), &log);
    log.line_with("writing the report").await;
    service.signal(Signal::TERM);
    assert!(service.exit().await.success());
}
