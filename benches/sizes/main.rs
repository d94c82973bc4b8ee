//! Each kind of call through each interface: how many round trips it takes, and how its cost grows
//! with its input. `benches/README.md` has the method.
//!
//! A row is a *script* in `library.rs` or `command.rs`. It plays on a `Scene`, which measures each
//! of its *steps*.

mod command;
mod library;
mod log;
mod scene;

use std::alloc::System;
use std::process::ExitCode;

use redquorum_benches::Counts::Less;
use redquorum_benches::{Bar, Reading, Subject, program, take_turns};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

use scene::{DELAY, Interface, Pass, Script, Step};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const SMALL: usize = 2;
const USUAL: usize = 100;
const LARGE: usize = 10 * USUAL;

/// For ten times the input.
const GROWTH: Bar = Bar::Ratio(15.0);

/// To the round trips that a step needs.
const DETOUR: Bar = Bar::Ratio(2.0);

struct Row {
    name: &'static str,
    /// What the size counts.
    about: &'static str,
    script: Script,
}

#[tokio::main]
async fn main() -> ExitCode {
    log::install();
    let mut rows = Vec::new();
    for row in library::ROWS {
        rows.push((row, &[Interface::Async, Interface::Blocking][..]));
    }
    for row in command::ROWS {
        rows.push((row, &[Interface::Command]));
    }
    let names = Vec::from_iter(rows.iter().map(|(row, _)| (row.name, row.about)));
    program::run("sizes", &names, ["3", "0"], async |name, options| {
        let found = rows.iter().find(|(row, _)| row.name == name);
        let (row, interfaces) = found.expect("a known row");
        take_turns(&[Subject::Redquorum], options, async |_| {
            let mut readings = Vec::new();
            for interface in *interfaces {
                readings.extend(measure(row, *interface).await);
            }
            readings
        })
        .await
    })
    .await
}

async fn measure(row: &Row, interface: Interface) -> Vec<Reading> {
    let play = |size, pass| scene::play(row.script, interface, size, pass);
    let small = play(SMALL, Pass::Direct).await;
    let small_delayed = play(SMALL, Pass::Delayed).await;
    let usual = play(USUAL, Pass::Direct).await;
    let large = play(LARGE, Pass::Direct).await;
    let large_delayed = play(LARGE, Pass::Delayed).await;
    let usual_logged = play(USUAL, Pass::Logged).await;
    let large_logged = play(LARGE, Pass::Logged).await;

    let mut readings = Vec::new();
    for step in 0..small.len() {
        let direct = [&usual[step], &large[step]];
        let logged = [&usual_logged[step], &large_logged[step]];
        readings.extend([
            round_trips(&small[step], &small_delayed[step]),
            round_trips(&large[step], &large_delayed[step]),
            growth("time", "ms", direct, |step| step.time.as_secs_f64() * 1e3),
            growth("commands", "commands", direct, |step| step.commands),
            growth("memory", "KiB", direct, |step| step.memory / 1024.0),
            growth("log", "KiB", logged, |step| step.log / 1024.0),
        ]);
    }
    readings
}

/// How many times the relay's delay was added to a step's time. A step that needs no round trip is
/// compared with one.
fn round_trips(direct: &Step, delayed: &Step) -> Reading {
    let added = delayed.time.saturating_sub(direct.time);
    let reading = |count| {
        let name = format!("{}: round trips", delayed.name);
        Reading::new(name, Less("round trips"), count)
    };
    let count = delayed.outcome.clone().and(direct.outcome.clone());
    let mut taken = reading(count.map(|()| added.div_duration_f64(DELAY)));
    taken.compare("needed", &reading(Ok(delayed.needs.max(1) as f64)));
    taken.bar(DETOUR)
}

/// A cost at the large size, compared with that at the usual size. Less than one unit at the usual
/// size counts as one, since a ratio to almost nothing says nothing.
fn growth(
    what: &str,
    unit: &'static str,
    [usual, large]: [&Step; 2],
    cost: fn(&Step) -> f64,
) -> Reading {
    let reading = |step: &Step, cost| {
        let value = step.outcome.clone().map(|()| cost);
        Reading::new(format!("{}: {what}", step.name), Less(unit), value)
    };
    let mut grown = reading(large, cost(large));
    grown.compare("usual", &reading(usual, cost(usual).max(1.0)));
    grown.bar(GROWTH)
}
