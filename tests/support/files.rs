//! The limit on open files, which all tests of a suite share. A shell on macOS has only 256.

use std::sync::OnceLock;
use std::{env, thread};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::process;

/// The share of one test. The few that take more run beside tests that take far less.
/// `scripts/test` has the same number.
const PER_TEST: u64 = 128;

/// macOS may refuse more.
const WANTED: u64 = 10_240;

/// Raises the soft limit. Panics if it stays too low, because otherwise any call might fail, in any
/// test.
pub(crate) fn reserve() {
    static LIMIT: OnceLock<u64> = OnceLock::new();

    let limit = *LIMIT.get_or_init(raise);
    let tests = tests_at_a_time();
    assert!(
        limit >= tests * PER_TEST,
        "the limit of {limit} open files is too low for {tests} test(s) at a time, which need \
         {PER_TEST} each: raise it with `ulimit -n`, or lower RUST_TEST_THREADS, as `make test` does"
    );
}

/// Returns the new soft limit.
fn raise() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let old = current.unwrap_or(u64::MAX);
    let new = maximum.unwrap_or(u64::MAX).min(WANTED).max(old);
    let current = Some(new);
    match new > old && setrlimit(Resource::Nofile, Rlimit { current, maximum }).is_ok() {
        true => new,
        false => old,
    }
}

fn tests_at_a_time() -> u64 {
    // Nextest and `process::test` give a test its own process. The demo has no harness.
    let is_alone = ["NEXTEST", process::ARGUMENT]
        .map(env::var_os)
        .iter()
        .any(Option::is_some);
    if is_alone || thread::current().name() == Some("main") {
        return 1;
    }
    let arguments = Vec::from_iter(env::args());
    let mut words = arguments.iter().flat_map(|argument| argument.split('='));
    let option = words
        .find(|word| *word == "--test-threads")
        .and_then(|_| words.next());
    let threads = option
        .map(str::to_owned)
        .or_else(|| env::var("RUST_TEST_THREADS").ok());
    threads
        .and_then(|threads| threads.parse().ok())
        .unwrap_or(1)
}
