//! A few processes with many tasks want one lock, beside rslock and PostgreSQL at the same distance.

use std::time::Duration;

use redquorum_benches::Bar::{Ratio, Value};
use redquorum_benches::Subject::{Postgres, Redquorum, Rslock};
use redquorum_benches::support::fleet::Fleet;
use redquorum_benches::{Figure, Masters, Options, Subject, postgres, take_turns};

use crate::contender::{self, Job, Want};
use crate::distance;
use crate::timeline::Timeline;

/// A section that sleeps for this long takes about 0.9 ms, as one write to a nearby database does.
const ONE_WRITE: Duration = Duration::from_micros(830);

pub async fn measure(masters: usize, options: &Options) -> Vec<Figure> {
    let database = postgres::Server::start().await;
    let subjects = Vec::from_iter(database.iter().map(|_| Postgres).chain([Rslock, Redquorum]));
    let mut figures = Vec::new();
    for (round_trip, bar) in [(0, None), (1, Some(2.0)), (10, Some(8.0))] {
        for (work, section) in [("no work", Duration::ZERO), ("one write", ONE_WRITE)] {
            let bar = bar.filter(|_| database.is_some() && section == ONE_WRITE);
            let turns = take_turns(&subjects, options, async |subject| {
                let (_fleet, mut urls) = start_masters(masters, round_trip).await;
                if let Some(database) = database.as_ref().filter(|_| subject == Postgres) {
                    let delay = Duration::from_millis(round_trip);
                    urls = vec![postgres::url(distance::in_front_of(database.addr(), delay))];
                }
                let sale = sell(subject, urls, (&[16; 4], Want::Lock), section, options).await;
                let share = sale.least_share().bar(Value(0.5));
                vec![
                    sale.grants().bar(bar.map(Ratio)),
                    sale.longest_wait(),
                    share,
                ]
            });
            figures.extend(named(turns.await, &format!("{round_trip} ms away, {work}")));
        }
    }
    figures
}

/// The fleets and kinds of lock that gain little or nothing from a streak, on three masters.
pub async fn others(options: &Options) -> Vec<Figure> {
    let mut figures = Vec::new();
    for round_trip in [1, 10] {
        for (name, fleet) in [
            ("64 processes", (&[1; 64][..], Want::Lock)),
            ("64 processes of 4 tasks", (&[4; 64], Want::Lock)),
            ("1 task beside 16", (&[1, 16], Want::Lock)),
            ("fenced", (&[16; 4], Want::FencedLock)),
            ("fair", (&[16; 4], Want::FairLock)),
        ] {
            let turns = take_turns(&[Redquorum], options, async |subject| {
                let (_fleet, urls) = start_masters(3, round_trip).await;
                let sale = sell(subject, urls, fleet, ONE_WRITE, options).await;
                vec![sale.grants(), sale.longest_wait(), sale.least_share()]
            });
            figures.extend(named(turns.await, &format!("{round_trip} ms away, {name}")));
        }
    }
    figures
}

async fn start_masters(count: usize, round_trip: u64) -> (Fleet, Vec<String>) {
    let fleet = Fleet::start(count).await;
    let delay = Duration::from_millis(round_trip);
    let addresses = fleet
        .iter()
        .map(|server| distance::in_front_of(server.addr(), delay));
    let urls = addresses
        .map(|address| format!("redis://{address}"))
        .collect();
    (fleet, urls)
}

/// `tasks` has the number of tasks of each process.
async fn sell(
    subject: Subject,
    urls: Vec<String>,
    (tasks, want): (&[usize], Want),
    section: Duration,
    options: &Options,
) -> Timeline {
    let job = |tasks: &usize| Job {
        subject,
        urls: urls.clone(),
        masters: Masters::Healthy,
        want,
        tasks: *tasks,
        sections: vec![section],
        blocks: true,
        pause: Duration::ZERO,
    };
    let mut contenders = contender::start(tasks.iter().map(job)).await;
    let term = contender::begin(&mut contenders, options.seconds).await;
    let tenures = contender::tenures(&mut contenders).await.concat();
    Timeline::new(tenures, term.from, term.until)
}

fn named(mut figures: Vec<Figure>, case: &str) -> Vec<Figure> {
    for figure in &mut figures {
        figure.name = format!("{case}: {}", figure.name);
    }
    figures
}
