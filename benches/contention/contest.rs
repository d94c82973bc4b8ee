//! How fast a lock changes hands, and who gets it.

use std::time::Duration;

use redquorum_benches::Bar::Ratio;
use redquorum_benches::support::fleet::Fleet;
use redquorum_benches::support::process::Process;
use redquorum_benches::support::proxy::{Flow, Proxy};
use redquorum_benches::{Figure, Masters, Options, Subject, take_turns};
use tokio::time::sleep;

use crate::SUBJECTS;
use crate::contender::{self, Job, Want};
use crate::timeline::Timeline;

const TIGHT_LOOP: Contest = Contest(&[1; 8], 0, 0);

/// How many tasks each process has, and for how many milliseconds a task has the lock (the section)
/// and does not want it (the pause).
pub struct Contest(pub &'static [usize], pub u64, pub u64);

pub async fn measure(row: &str, options: &Options) -> Vec<Figure> {
    let fair = [None, Some(150.0), Some(1.3)];
    // Numbers of processes and tasks differ on purpose: what suits one of them may shut others out.
    // The bars are the least ratio of the rate, the longest wait, and most : least served.
    let (contest, bars) = match row {
        "one-process" => (Contest(&[16], 1, 20), [Some(2.2), Some(50.0), None]),
        "small-fleet" => (Contest(&[4; 4], 1, 20), [Some(1.8), Some(100.0), Some(1.3)]),
        // These bars are no goals: they only guard against getting worse.
        "large-fleet" => (
            Contest(&[1; 64], 1, 20),
            [Some(1.0), Some(400.0), Some(1.5)],
        ),
        "tight-loop" => (TIGHT_LOOP, [Some(18.0), Some(120.0), Some(2.0)]),
        "tight-loop-crowded" => (Contest(&[1; 32], 0, 0), [Some(0.8), None, None]),
        // The ratio is to one task alone. rslock's rate is set by its sleeps and redquorum's by the
        // CPU, so their ratio would measure the machine. The next task's `SET` follows a release at
        // once, so a change of owner takes one round trip, where a task alone needs two.
        "tight-loop-local" => (Contest(&[16], 0, 0), [Some(1.2), None, None]),
        "failed-masters" => (TIGHT_LOOP, [Some(0.5), Some(1500.0), None]),
        "fairness-2x2" => (Contest(&[2, 2], 5, 0), fair),
        "fairness-2x3" => (Contest(&[3, 3], 5, 0), fair),
        "fairness-3x2" => (Contest(&[2, 2, 2], 5, 0), fair),
        "fairness-uneven" => (Contest(&[2, 1], 5, 0), fair),
        _ => unreachable!("{row} is not a contest"),
    };
    let masters = match row {
        "failed-masters" => Masters::Failing,
        _ => Masters::Healthy,
    };
    take_turns(&SUBJECTS, options, async |subject| {
        let mut readings = contest.hold(subject, masters, options).await.readings(bars);
        if row == "tight-loop-local" {
            let alone = Contest(&[1], 0, 0).hold(subject, masters, options).await;
            readings[0].compare("one task", &alone.grants());
        }
        if let "tight-loop-crowded" | "failed-masters" = row {
            let tight_loop = TIGHT_LOOP.hold(subject, Masters::Healthy, options).await;
            readings[0].compare("tight-loop", &tight_loop.readings(bars)[0]);
        }
        readings
    })
    .await
}

/// One master begins to answer 30 ms later.
pub async fn slow_master(section: u64, options: &Options) -> Vec<Figure> {
    const UNCOUNTED: f64 = 2.0;
    let contest = Contest(&[1; 8], section, 0);
    take_turns(&SUBJECTS, options, async |subject| {
        let fleet = Fleet::start(5).await;
        let proxies = fleet.proxies().await;
        let urls = proxies.iter().map(Proxy::url).collect();
        let starting = contest.start(Want::Lock, subject, Masters::Healthy, urls);
        let mut contenders = starting.await;
        let term = contender::begin(&mut contenders, UNCOUNTED + options.seconds).await;
        sleep(Duration::from_millis(1100)).await;
        proxies[0].both(Flow::Delay(Duration::from_millis(15)));
        let tenures = contender::tenures(&mut contenders).await.concat();
        let timeline = Timeline::new(tenures, term.from + UNCOUNTED, term.until);
        timeline.readings([None, Some(1000.0), Some(1.5)])
    })
    .await
}

/// The rate of fair requests, beside that of default requests in the same turn.
pub async fn fair(contest: Contest, options: &Options) -> Vec<Figure> {
    take_turns(&[Subject::Redquorum], options, async |subject| {
        let hold = |want| contest.hold_for(want, subject, Masters::Healthy, options);
        let mut fair = hold(Want::FairLock).await.grants().bar(Ratio(0.8));
        fair.compare("the default", &hold(Want::Lock).await.grants());
        vec![fair]
    })
    .await
}

impl Contest {
    pub async fn hold(&self, subject: Subject, masters: Masters, options: &Options) -> Timeline {
        self.hold_for(Want::Lock, subject, masters, options).await
    }

    /// Each turn has masters of its own, so that it leaves nothing to the next. If they fail, one
    /// hangs and one is killed after a second.
    async fn hold_for(
        &self,
        want: Want,
        subject: Subject,
        masters: Masters,
        options: &Options,
    ) -> Timeline {
        let mut fleet = Fleet::start(5).await;
        let mut contenders = self.start(want, subject, masters, fleet.urls()).await;
        // If masters fail, rates are those from a second after that on.
        let uncounted = match masters {
            Masters::Healthy => 0.0,
            Masters::Failing => 2.0,
        };
        let term = contender::begin(&mut contenders, uncounted + options.seconds).await;
        if masters == Masters::Failing {
            sleep(Duration::from_millis(1100)).await;
            fleet[0].stop();
            fleet[1].kill();
        }
        let tenures = contender::tenures(&mut contenders).await.concat();
        Timeline::new(tenures, term.from + uncounted, term.until)
    }

    async fn start(
        &self,
        want: Want,
        subject: Subject,
        masters: Masters,
        urls: Vec<String>,
    ) -> Vec<Process> {
        let Self(tasks, section, pause) = *self;
        let job = |tasks: &usize| Job {
            subject,
            urls: urls.clone(),
            masters,
            want,
            tasks: *tasks,
            sections: vec![Duration::from_millis(section)],
            blocks: true,
            pause: Duration::from_millis(pause),
        };
        contender::start(tasks.iter().map(job)).await
    }
}
