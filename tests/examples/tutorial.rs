//! Runs the commands of `docs/tutorial.md`, and compares what they print with the page.
//! `make check-install` builds the same programs with only the README's dependencies.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::program::{Log, Program, example};
use crate::support::fleet::Fleet;
use crate::support::wait::eventually;

/// A command of the page, and the lines that the page shows for it.
struct Step {
    command: &'static str,
    output: Vec<&'static str>,
}

impl Step {
    /// In a line of the page, ` ... ` stands for any text.
    fn shows(&self, printed: &[String]) -> bool {
        let matches = |(shown, printed): (&&str, &String)| match shown.split_once(" ... ") {
            Some((start, end)) => printed.starts_with(start) && printed.ends_with(end),
            None => shown == printed,
        };
        self.output.len() == printed.len() && self.output.iter().zip(printed).all(matches)
    }

    #[track_caller]
    fn assert_shows(&self, printed: &[String]) {
        let Self { command, output } = self;
        let is_shown = self.shows(printed);
        assert!(is_shown, "`{command}` printed {printed:?}, not {output:?}");
    }
}

/// All commands under this heading.
fn steps<const N: usize>(heading: &str) -> [Step; N] {
    let mut sections = include_str!("../../docs/tutorial.md").split("\n## ");
    let section = sections.find_map(|section| section.strip_prefix(heading));
    let mut blocks = section.expect("the page has the heading").split("```");
    let block = blocks.find_map(|block| block.strip_prefix("console"));
    let steps = block.unwrap().split("\n$ ").skip(1).map(|step| {
        let mut lines = step.lines();
        Step {
            command: lines.next().unwrap(),
            output: lines.collect(),
        }
    });
    let steps = Vec::from_iter(steps).try_into();
    steps.unwrap_or_else(|_| panic!("{heading:?} does not have {N} commands"))
}

/// The reader's crate after `cargo build`, and five masters whose quarantine is over.
struct Reader {
    directory: TempDir,
    fleet: Fleet,
}

impl Reader {
    async fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let target = directory.path().join("target");
        fs::create_dir(&target).unwrap();
        let program = example("locked");
        let programs = Path::new(program.get_program()).parent().unwrap();
        symlink(programs, target.join("debug")).unwrap();
        let fleet = Fleet::start(5).await;
        Self { directory, fleet }
    }

    /// The page's ports become those of our own masters.
    fn shell(&self, command: &str) -> Command {
        let mut line = command.to_owned();
        for (port, server) in (7101..).zip(self.fleet.iter()) {
            let own = server.addr().port();
            line = line.replace(&format!("-p {port} "), &format!("-p {own} "));
        }
        assert!(!line.contains("-p 7"), "{line}");
        let urls = self.fleet.urls().into_iter();
        let urls = Vec::from_iter(urls.map(|url| url + "?restart_quarantine=false"));
        let mut shell = Command::new("sh");
        shell.args(["-c", &line]).current_dir(&self.directory);
        shell.env("REDQUORUM_MASTERS", urls.join(","));
        shell.env("RUST_LIB_BACKTRACE", "0");
        shell
    }

    async fn output(&self, command: &str) -> Vec<String> {
        let log = Log::new();
        Program::start(&mut self.shell(command), &log).exit().await;
        log.lines()
    }

    async fn follow(&self, steps: &[Step]) {
        for step in steps {
            step.assert_shows(&self.output(step.command).await);
        }
    }

    /// Returns once the program holds the lock.
    async fn start_selling(&self, command: &str) -> (Program, Log) {
        let log = Log::new();
        let seller = Program::start_interactive(&mut self.shell(&format!("exec {command}")), &log);
        log.line_with("press Enter").await;
        (seller, log)
    }
}

/// On a busy machine, the second process can start after the first has ended.
#[tokio::test]
async fn without_a_lock_an_update_is_lost() {
    let reader = Reader::new().await;
    let [reset, race] = steps("Lose an update");
    eventually("the processes overlap as on the page", async || {
        reset.assert_shows(&reader.output(reset.command).await);
        race.shows(&reader.output(race.command).await)
    })
    .await;
    let count = fs::read_to_string(reader.directory.path().join("count"));
    assert_eq!(count.unwrap(), "1");
}

#[tokio::test]
async fn processes_take_turns_and_two_masters_may_die_but_not_three() {
    let reader = Reader::new().await;
    reader.follow(&steps::<2>("Run a section")).await;
    reader.follow(&steps::<4>("Kill a master")).await;
}

#[tokio::test]
async fn a_frozen_holder_is_replaced_and_sells_nothing() {
    let reader = Reader::new().await;
    let [first, second, resumed] = steps("Expect to lose the lock");
    let (mut frozen, frozen_log) = reader.start_selling(first.command).await;
    frozen.signal(Signal::STOP);
    let before = frozen_log.lines();
    first.assert_shows(&[before.clone(), vec!["^Z".into()]].concat());

    let (mut rival, log) = reader.start_selling(second.command).await;
    rival.press_enter();
    assert!(rival.exit().await.success());
    second.assert_shows(&log.lines());

    frozen.signal(Signal::CONT);
    frozen.press_enter();
    assert_eq!(frozen.exit().await.code(), Some(1));
    resumed.assert_shows(&frozen_log.lines()[before.len()..]);
}

#[tokio::test]
async fn the_work_is_skipped_only_while_the_lock_is_busy() {
    let reader = Reader::new().await;
    let [skip] = steps("Skip the work if the lock is busy");
    assert_eq!(reader.output(skip.command).await, ["restocked"]);
    let _holder = reader.start_selling("target/debug/sell").await;
    reader.follow(&[skip]).await;
}

#[tokio::test]
async fn a_job_runs_once() {
    let reader = Reader::new().await;
    reader.follow(&steps::<2>("Run a job once")).await;
}
