//! The manual shows the examples' own code. Its other samples are run in
//! `tests/memory/api/manual_samples.rs`, or as doctests.

use std::fs;
use std::path::{Path, PathBuf};

const BASIC: &str = include_str!("../../examples/basic.rs");
const CHECKOUT: &str = include_str!("../../examples/checkout/shop.rs");
const JOB: &str = include_str!("../../examples/job.rs");
const LEADER: &str = include_str!("../../examples/leader.rs");
const MONITORED: &str = include_str!("../../examples/monitoring/service.rs");
const README: &str = include_str!("../../README.md");
const SCHEDULE: &str = include_str!("../../examples/scheduled/schedule.rs");
const TEXTBOOK: &str = include_str!("../../examples/textbook.rs");

/// The samples of the page that rustdoc does not run are whole items of these examples, in this
/// order.
#[track_caller]
fn assert_shows(page: &str, examples: &[&str]) {
    let samples: Vec<_> = page
        .split("```")
        .filter_map(|block| block.strip_prefix("rust,")?.split_once('\n'))
        .collect();
    assert_eq!(samples.len(), examples.len());
    for ((_, sample), example) in samples.into_iter().zip(examples) {
        let is_whole = sample.ends_with("\n}\n") && example.contains(&format!("\n\n{sample}"));
        assert!(is_whole, "the example differs from:\n{sample}");
    }
}

#[test]
fn it_shows_the_code_of_the_examples() {
    assert_shows(README, &[BASIC]);
    assert_shows(include_str!("../../docs/guide.md"), &[]);
    assert_shows(
        include_str!("../../docs/jobs.md"),
        &[CHECKOUT, JOB, SCHEDULE, LEADER],
    );
    assert_shows(
        include_str!("../../docs/tutorial.md"),
        &[
            include_str!("../../examples/tutorial/unlocked.rs"),
            include_str!("../../examples/tutorial/locked.rs"),
            include_str!("../../examples/tutorial/sell.rs"),
            include_str!("../../examples/tutorial/skip.rs"),
            include_str!("../../examples/tutorial/once.rs"),
        ],
    );
}

#[test]
fn the_front_page_shows_the_program_of_the_readme() {
    let lines = include_str!("../../src/lib.rs").lines();
    let page: Vec<_> = lines
        .map_while(|line| line.strip_prefix("//! ").or(line.strip_prefix("//!")))
        .collect();
    assert_shows(
        &page.join("\n").replace("```no_run", "```rust,no_run"),
        &[BASIC],
    );
}

#[test]
fn the_porting_page_begins_with_the_recipe_that_is_tested() {
    let mut blocks = include_str!("../../docs/migrating.md").split("```");
    let first = blocks.find_map(|block| block.strip_prefix("rust\n"));
    assert_eq!(
        first,
        Some(include_str!("../../docs/samples/ports/guard.rs"))
    );
}

#[test]
fn the_ways_to_shorten_a_quarantine_are_those_that_a_host_tests() {
    let host = include_str!("../hosts/pool/src/main.rs");
    for (page, call) in [
        (
            include_str!("../../docs/operations.md"),
            ".max_pause(Duration::from_secs(3))",
        ),
        (
            include_str!("../../docs/guide.md"),
            ".restart_quarantine(false)",
        ),
    ] {
        assert!(page.contains(call) && host.contains(call), "{call}");
    }
}

/// The host has no upper bound on the version, so that `LATEST=1` tries the next one.
#[test]
fn the_exporter_is_tested_with_the_manuals_line() {
    let mut lines = include_str!("../../docs/monitoring.md").lines();
    let line = lines.find(|line| line.starts_with("metrics-exporter-prometheus = "));
    let unbounded = line.unwrap().replace("version = \"", "version = \">=");
    assert!(include_str!("../hosts/metrics/Cargo.toml").contains(&unbounded));
}

/// The library splits a list itself, and knows that a password may contain a comma.
#[test]
fn no_example_splits_its_list_of_masters() {
    for example in [BASIC, CHECKOUT, JOB, LEADER, MONITORED, TEXTBOOK] {
        assert!(!example.contains(".split("), "{example}");
    }
}

/// Compose 1 and 2 have different commands, and `scripts/compose` finds either.
#[test]
fn containers_are_started_with_either_generation_of_compose() {
    for text in [
        README,
        include_str!("../../docker-compose.yml"),
        include_str!("../../docker-compose.cluster.yml"),
        include_str!("../../docker-compose.sentinel.yml"),
    ] {
        let line = text.lines().find(|line| line.contains(" up -d")).unwrap();
        let command = line.trim_start_matches(['#', ' ', '`']);
        assert!(command.starts_with("scripts/compose "), "{command}");
    }
}

/// The compiler accepts `let _ = request.await?` without a warning.
#[test]
fn each_introduction_of_guards_warns_against_dropping_one_at_once() {
    for text in [
        include_str!("../../docs/guide.md"),
        include_str!("../../docs/migrating.md"),
        include_str!("../../src/api/acquire.rs"),
        include_str!("../../src/api/guard.rs"),
        TEXTBOOK,
    ] {
        assert_contains!(text, "Keep the guard in a variable");
    }
}

/// The files with this extension in the folder and below it.
fn files_in(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_in(&path, extension));
        } else if path.extension().is_some_and(|found| found == extension) {
            files.push(path);
        }
    }
    files
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The files in which users find samples between fences: the manual, the READMEs and the rustdoc.
fn pages() -> Vec<PathBuf> {
    let mut files = files_in(&root().join("docs"), "md");
    files.extend([root().join("README.md"), root().join("cli/README.md")]);
    files.extend(files_in(&root().join("src"), "rs"));
    files
}

/// A key that clients reach under two prefixes has two ledgers, so neither protects it from eviction.
#[test]
fn no_page_puts_the_key_prefix_into_the_name_of_a_lock() {
    for file in pages() {
        for line in fs::read_to_string(&file).unwrap().lines() {
            let mut calls = line
                .split("lock(")
                .skip(1)
                .chain(line.split("lock_all(").skip(1));
            let has_prefix = |call: &str| call.split(')').next().unwrap().contains("\"lock:");
            assert!(!calls.any(has_prefix), "{file:?}: {line}");
        }
    }
}

/// Clients with different prefixes would not exclude each other. Ports keep their old keys.
#[test]
fn all_samples_but_the_ports_use_one_key_prefix() {
    let mut files = pages();
    files.retain(|page| !page.ends_with("migrating.md"));
    let has_prefix = |code: &str| code.contains(r#".key_prefix("lock:")"#);
    let has_client = |code: &str| {
        let reads_prefix = code.contains("REDQUORUM_KEY_PREFIX=lock:");
        code.contains("Redlock::builder()") || code.contains("Builder::from_env()") && !reads_prefix
    };
    let mut clients = 0;
    for file in files {
        let text = fs::read_to_string(&file).unwrap();
        for sample in text.split("```").skip(1).step_by(2) {
            if has_client(sample) && !sample.contains(".memory_masters(") {
                assert!(has_prefix(sample), "{file:?}: {sample}");
                let prefixes = sample.matches(".key_prefix(").count();
                assert_eq!(prefixes, 1, "{file:?}: {sample}");
                clients += 1;
            }
            if sample.contains("\nmasters = [") || sample.contains(r#""masters": ["#) {
                let settings = [r#"key-prefix = "lock:""#, r#""key-prefix": "lock:""#];
                let is_set = settings.iter().any(|setting| sample.contains(setting));
                assert!(is_set, "{file:?}: {sample}");
            }
            if sample.contains("redquorum run ") {
                let settings = ["--key-prefix lock:", "REDQUORUM_KEY_PREFIX=lock:"];
                let is_set = settings.iter().any(|setting| text.contains(setting));
                assert!(is_set, "{file:?}: {sample}");
            }
        }
    }
    assert!(clients > 10, "only {clients} samples were found");
    for file in files_in(&root().join("examples"), "rs") {
        let code = fs::read_to_string(&file).unwrap();
        assert!(has_prefix(&code) || !has_client(&code), "{file:?}");
    }
}

/// Users copy a sample whole, and an accepted risk lifts a refusal.
#[test]
fn only_the_samples_that_need_to_accept_a_risk_do() {
    let needed = [
        // These two show how to accept a risk. Neither risk can give a lock two holders.
        ("cli.md", r#"accept-risk = ["persistence"]"#),
        ("risks.rs", ".accept_risk(Risk::Calendar)"),
        // A port has `max_pause`, and would never pass the check.
        ("migrating.md", "--accept-risk max-pause"),
    ];
    let check = |file: &Path, sample: &str| {
        let mut sample = sample.to_owned();
        for (_, words) in needed.iter().filter(|(name, _)| file.ends_with(name)) {
            sample = sample
                .replace(&format!("{words}\n"), "")
                .replace(&format!("{words} "), "");
        }
        let sample = sample.to_lowercase().replace('_', "-");
        assert!(!sample.contains("accept-risk"), "{file:?}: {sample}");
    };
    for file in pages() {
        let text = fs::read_to_string(&file).unwrap();
        // A block of plain text quotes a message, unless it is a cron table.
        let is_input = |block: &&str| !block.starts_with("text") || block.contains(" * * ");
        for sample in text.split("```").skip(1).step_by(2).filter(is_input) {
            check(&file, sample);
        }
    }
    for (folder, extension) in [("examples", "rs"), ("docs", "rs"), ("docs", "service")] {
        for file in files_in(&root().join(folder), extension) {
            check(&file, &fs::read_to_string(&file).unwrap());
        }
    }
}
