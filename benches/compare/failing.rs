//! Rows on five masters of which some fail while clients are connected.

use std::time::Duration;

use redquorum::Wait;
use redquorum_benches::support::fleet::Fleet;
use redquorum_benches::support::server::Server;
use redquorum_benches::{Figure, Masters, Options, take_turns};

use crate::clients::{ALL, USUAL, connect};
use crate::sample::Sample;

/// None to three of the masters fail. With three, no quorum is left: how soon does a subject say
/// so? The baseline awaits the release by all masters, and fails as soon as one of them does.
pub async fn measure(fail: fn(&mut Server), options: &Options) -> Vec<Figure> {
    let mut fleets = Vec::new();
    let mut clients = Vec::new();
    for failing in 0..=3 {
        let mut fleet = Fleet::start(5).await;
        let wait = if failing < 3 { USUAL } else { Wait::No };
        clients.push(connect(&ALL, &fleet.urls(), Masters::Failing, wait).await);
        fleet.iter_mut().take(failing).for_each(fail);
        fleets.push(fleet);
    }
    let mut figures = Vec::new();
    // What happens at once is another matter than what a failure costs from then on. Some subjects
    // take seconds for a cycle: 11 turns are enough.
    let later = ("", options.turns.min(11), options.length());
    for (when, turns, length) in [(": first", 1, Duration::ZERO), later] {
        let options = options.with_turns(turns);
        let turns = take_turns(&ALL, &options, async |subject| {
            let mut readings = Vec::new();
            for (failing, clients) in clients.iter().enumerate() {
                let sample = Sample::of(&clients[&subject], 1, length).await;
                let name = format!("{failing} failing{when}");
                let mut reading = match failing {
                    3 => sample.error(name + ", error"),
                    _ => sample.median(name),
                };
                if let 1 | 2 = failing {
                    reading.compare("0 failing", &readings[0]);
                }
                readings.push(reading);
            }
            readings
        });
        figures.extend(turns.await);
    }
    figures
}
