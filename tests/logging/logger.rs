//! A logger of the `log` crate gets the lines of a program that has no subscriber. Loggers are
//! global, so each test runs in a process of its own.

use std::sync::Mutex;

use log::{LevelFilter, Metadata, Record};
use tokio::time::sleep;

use crate::collector::Log;
use crate::helpers::*;
use crate::support::process;
use crate::support::wait::eventually;

/// Collects lines, but panics at one about the lock `poison`.
struct Logger {
    target: &'static str,
    lines: Mutex<Vec<String>>,
}

impl Logger {
    /// Returns `None` in the parent process, once the test has passed in a child.
    async fn in_child(target: &'static str, level: LevelFilter) -> Option<&'static Self> {
        if process::argument::<()>().is_none() {
            process::assert_passes(&mut process::this_test(&())).await;
            return None;
        }
        let lines = Mutex::default();
        let logger: &Self = Box::leak(Box::new(Self { target, lines }));
        log::set_logger(logger).unwrap();
        log::set_max_level(level);
        Some(logger)
    }

    fn lines(&self) -> Vec<String> {
        redquorum::simulation::wait_for_log();
        self.lines.lock().unwrap().clone()
    }
}

impl log::Log for Logger {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with(self.target)
    }

    fn log(&self, record: &Record<'_>) {
        let line = format!("{} {}: {}", record.level(), record.target(), record.args());
        assert!(!line.contains("poison"));
        self.lines.lock().unwrap().push(line);
    }

    fn flush(&self) {}
}

async fn lose(resource: &str) {
    let (masters, redlock) = masters_and_client::<1>();
    let guard = redlock.lock(resource).await.unwrap();
    masters[0].wipe();
    guard.release().await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn it_gets_each_line_once_with_the_fields_that_are_set() {
    let Some(logger) = Logger::in_child("redquorum", LevelFilter::Warn).await else {
        return;
    };
    lose("a").await;
    let (_masters, redlock) = masters_and_client::<1>();
    let _held = redlock.lock("b").auto_extend().await.unwrap();
    sleep(ms(61_000)).await;
    let expected = [
        r#"WARN redquorum::incident: a lock was lost resource="a" reason=it was unlocked, deleted or evicted"#,
        r#"WARN redquorum::incident: a lock has been held for a minute resource="b""#,
    ];
    assert_eq!(logger.lines(), expected);
}

#[tokio::test(start_paused = true)]
async fn it_gets_nothing_that_its_filter_refuses() {
    let Some(logger) = Logger::in_child("shop", LevelFilter::Trace).await else {
        return;
    };
    lose("a").await;
    assert_eq!(logger.lines().concat(), "");
}

#[tokio::test(start_paused = true)]
async fn it_gets_nothing_if_the_program_has_a_subscriber() {
    let Some(logger) = Logger::in_child("redquorum", LevelFilter::Warn).await else {
        return;
    };
    let log = Log::of_process();
    lose("a").await;
    assert_eq!(log.lines_with("a lock was lost").len(), 1);
    assert_eq!(logger.lines().concat(), "");
}

#[tokio::test]
async fn s28_it_is_told_of_a_line_that_its_panic_has_cost() {
    let Some(logger) = Logger::in_child("redquorum", LevelFilter::Warn).await else {
        return;
    };
    lose("poison").await;
    eventually("the count is logged", async || !logger.lines().is_empty()).await;
    let lines = logger.lines().concat();
    assert_contains!(lines, "WARN redquorum::log: log lines were lost");
    assert!(lines.ends_with(" count=1"), "{lines}");
}
