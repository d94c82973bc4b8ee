//! Six hosts start a job in each of many periods, while up to two of five masters are killed or
//! stopped.

use std::time::{Duration, Instant};

use futures::future::join_all;
use tokio::time::sleep;

use crate::shell::{Host, Ran, released_command};
use crate::support::fleet::Fleet;
use crate::support::rng::random;
use crate::support::server::DURABLE;

const HOSTS: usize = 6;
const MASTERS: usize = 5;

/// The periods are divided among this many jobs, which run side by side.
const JOBS: usize = 4;

const CURRENT: &str = "redquorum";

/// `sh job PERIOD HOST` logs its start. The period's nth run does what line n of its plan says.
const JOB: &str = r#"echo $2 >> starts$1
case $(sed -n "$(wc -l < starts$1)p" plan$1) in
    fail) exit 3;;
    kill) kill -9 $PPID; exec sleep 60;;
esac"#;

struct Period {
    number: usize,
    /// By host.
    results: Vec<Ran>,
    /// The hosts whose program started, in that order.
    starts: Vec<usize>,
}

/// Each period has its own length and so its own marker. With the wall clock, a slow host would
/// slip into the next period unseen.
fn once_per(period: usize) -> String {
    format!("--once-per {}s", 350 * 86_400 + period)
}

fn command(program: &str, period: usize, flags: &str, host: usize) -> String {
    let job = period % JOBS;
    format!("exec {program} run job{job} {flags} --ttl 2s -q -- sh job {period} {host}")
}

/// A third of the runs fail or are killed. The first periods have one of each, so that a short test
/// has them too.
fn plan(period: usize) -> String {
    let fates = (0..HOSTS).map(|run| match (period, run, random() % 6) {
        (0, 0, _) => "kill\n",
        (1, 0, _) => "fail\n",
        (.., 0) => "kill\n",
        (.., 1) => "fail\n",
        _ => "succeed\n",
    });
    fates.collect()
}

/// A busy machine can make a quorum miss the TTL. That success is not committed.
fn is_unrecorded(ran: &Ran) -> bool {
    ran.status == Some(0) && ran.err.contains("may run again")
}

async fn disturb(fleet: &mut Fleet, faults: &mut usize) {
    loop {
        let first = random() as usize % MASTERS;
        let second = (first + 1 + random() as usize % (MASTERS - 1)) % MASTERS;
        let victims = [first, second].map(|master| (master, random().is_multiple_of(2)));
        let victims = &victims[..1 + random() as usize % 2];
        for &(master, is_killed) in victims {
            fleet[master].fail(is_killed);
            *faults += 1;
        }
        sleep(Duration::from_millis(300 + random() % 1500)).await;
        for &(master, _) in victims {
            fleet[master].recover().await;
        }
        // Clients reconnect meanwhile. Otherwise they would miss more than a minority.
        sleep(Duration::from_millis(500 + random() % 500)).await;
    }
}

/// Runs `line(period, host)` on all hosts at once. After the last period, one host asks for each of
/// them again.
async fn run_periods(count: usize, line: impl Fn(usize, usize) -> String) -> Vec<Period> {
    // Markers outlive a restart only on masters that keep their data.
    let mut fleet = Fleet::start_with(MASTERS, DURABLE).await;
    let host = Host::new(&fleet.urls());
    host.write("job", JOB);
    let run_job = async |job| {
        let mut periods = Vec::new();
        for number in (job..count).step_by(JOBS) {
            host.write(&format!("plan{number}"), plan(number));
            let results = join_all((0..HOSTS).map(async |n| host.run(&line(number, n)).await));
            periods.push(Period {
                number,
                results: results.await,
                starts: Vec::new(),
            });
        }
        for period in &mut periods {
            let number = period.number;
            period.results.push(host.run(&line(number, HOSTS)).await);
            let starts = host.read(&format!("starts{number}"));
            period.starts = starts.lines().map(|n| n.parse().unwrap()).collect();
        }
        periods
    };
    let began = Instant::now();
    let mut faults = 0;
    let periods = tokio::select! {
        periods = join_all((0..JOBS).map(run_job)) => periods,
        () = disturb(&mut fleet, &mut faults) => unreachable!(),
    };
    let periods: Vec<_> = periods.into_iter().flatten().collect();
    let results = || periods.iter().flat_map(|period| &period.results);
    let with = |status| results().filter(|ran| ran.status == status).count();
    println!(
        "{count} periods in {:.0?}, {faults} masters killed or stopped; {} runs: {} succeeded ({} unrecorded), {} failed, {} killed, {} lost the lock",
        began.elapsed(),
        periods.iter().flat_map(|period| &period.starts).count(),
        with(Some(0)),
        results().filter(|ran| is_unrecorded(ran)).count(),
        with(Some(3)),
        with(None),
        with(Some(74)),
    );
    periods
}

async fn until_success(count: usize) {
    let periods = run_periods(count, |period, host| {
        let schedule = match period / JOBS % 2 {
            0 => once_per(period),
            _ => format!("--once {period}"),
        };
        let flags = format!("{schedule} --until-success");
        command(CURRENT, period, &flags, host)
    });
    for Period {
        number,
        results,
        starts,
    } in periods.await
    {
        let context = format!("period {number}, started by {starts:?}: {results:#?}");
        let (last, earlier) = starts.split_last().expect(&context);
        for (host, ran) in results.iter().enumerate() {
            let has_failed = matches!(ran.status, None | Some(3 | 74));
            let is_expected = if earlier.contains(&host) {
                has_failed || is_unrecorded(ran)
            } else if host == *last {
                // After the latecomer no host is left.
                ran.status == Some(0) || host == HOSTS && has_failed
            } else {
                // A stalled host can lose the lock before its program has logged its start.
                matches!(ran.status, Some(74 | 75))
            };
            assert!(is_expected, "host {host} in {context}");
        }
    }
}

#[tokio::test]
async fn each_period_gets_one_success_and_no_later_run() {
    until_success(2 * JOBS).await;
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_each_of_200_periods_gets_one_success_and_no_later_run() {
    until_success(200).await;
}

async fn shared_with_the_release(count: usize) {
    let released = released_command();
    let is_released = |period: usize, host: usize| (period / JOBS + host).is_multiple_of(2);
    let periods = run_periods(count, |period, host| {
        let program = if is_released(period, host) {
            released.clone()
        } else {
            CURRENT.to_owned()
        };
        let flags = format!("{} --wait 10s", once_per(period));
        command(&program, period, &flags, host)
    });
    let mut by_released = 0;
    let mut by_current = 0;
    for period in periods.await {
        let number = period.number;
        let results = period.results;
        match period.starts[..] {
            [] => println!("nobody ran period {number}: {results:#?}"),
            [host] if is_released(number, host) => by_released += 1,
            [_] => by_current += 1,
            ref hosts => panic!("{hosts:?} ran period {number}: {results:#?}"),
        }
    }
    println!("the release ran {by_released} periods, and this version {by_current}");
    // A request can use up a period without running it, if it loses its lock just after the commit.
    assert!(by_released + by_current > count / 2);
}

#[tokio::test]
#[ignore = "needs the released command: make interop"]
async fn interop_no_period_runs_twice_beside_the_release() {
    shared_with_the_release(2 * JOBS).await;
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_none_of_200_periods_runs_twice_beside_the_release() {
    shared_with_the_release(200).await;
}
