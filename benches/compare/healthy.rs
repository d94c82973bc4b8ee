//! Rows on healthy masters.

use std::time::Duration;

use redquorum_benches::Subject::{self, Baseline, Redquorum};
use redquorum_benches::support::fleet::Fleet;
use redquorum_benches::support::proxy::Flow;
use redquorum_benches::{Figure, Masters, Options, Reading, take_turns};

use crate::clients::{ALL, USUAL, connect};
use crate::sample::Sample;

/// Each of the tasks has a resource of its own.
pub async fn tasks(
    masters: usize,
    subjects: &[Subject],
    counts: &[usize],
    options: &Options,
) -> Vec<Figure> {
    let fleet = Fleet::start(masters).await;
    let mut figures = Vec::new();
    for tasks in counts {
        let readings = |sample: &Sample| {
            let name = |what| format!("{tasks} at once: {what}");
            vec![
                sample.rate(name("rate")),
                sample.median(name("median")),
                sample.percentile(name("p99"), 99),
            ]
        };
        figures.extend(measure(subjects, &fleet.urls(), *tasks, options, readings).await);
    }
    figures
}

pub async fn masters(options: &Options) -> Vec<Figure> {
    let mut figures = Vec::new();
    for masters in [1, 3, 5, 7, 9] {
        let fleet = Fleet::start(masters).await;
        let readings = |sample: &Sample| vec![sample.median(format!("{masters} masters"))];
        let subjects = [Baseline, Redquorum];
        figures.extend(measure(&subjects, &fleet.urls(), 1, options, readings).await);
    }
    figures
}

pub async fn delay(options: &Options) -> Vec<Figure> {
    let fleet = Fleet::start(5).await;
    let mut figures = Vec::new();
    for (delayed, name) in [(1, "to one"), (5, "to all")] {
        let proxies = fleet.proxies().await;
        for proxy in &proxies[..delayed] {
            proxy.requests(Flow::Delay(Duration::from_millis(2)));
        }
        let urls: Vec<String> = proxies.iter().map(|proxy| proxy.url()).collect();
        let readings = |sample: &Sample| vec![sample.median(name)];
        figures.extend(measure(&ALL, &urls, 1, options, readings).await);
    }
    figures
}

/// Turns of so many tasks on the masters at these URLs.
async fn measure(
    subjects: &[Subject],
    urls: &[String],
    tasks: usize,
    options: &Options,
    readings: impl Fn(&Sample) -> Vec<Reading>,
) -> Vec<Figure> {
    let clients = connect(subjects, urls, Masters::Healthy, USUAL).await;
    take_turns(subjects, options, async |subject| {
        readings(&Sample::of(&clients[&subject], tasks, options.length()).await)
    })
    .await
}
