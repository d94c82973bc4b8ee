//! The examples in `--help` work on a server that has just started, without a config file, and take
//! the same locks as the manual's samples.

use crate::shell::Host;
use crate::support::client::connect;

const URL: &str = "redis://127.0.0.1:6379";

/// Runs the paragraph that follows the help's first line, with the test's server in place of `URL`.
async fn assert_begins_with_examples(command: &str, jobs: usize) {
    let (host, fleet) = Host::with_masters(1).await;
    let help = host.run(command).await.gave(0, "Exit status:").out;
    let paragraph = help.split("\n\n").nth(1).unwrap();
    let examples = paragraph.strip_prefix("Examples:").expect(&help);
    assert_contains!(examples, URL);
    assert_eq!(examples.matches("://").count(), 1, "{examples}");

    let examples = examples.replace(URL, &fleet[0].url());
    let script = format!("set -e; unset REDQUORUM_CONFIG{examples}");
    let ran = host.run(&script).await.gave(0, "");
    assert_eq!(ran.out.matches("hello\n").count(), jobs, "{ran:?}");

    let service = connect(fleet[0].builder().key_prefix("lock:")).await;
    let _held = service.lock("report").await.unwrap();
    let script = script.replace("set -e", "export REDQUORUM_WAIT=1s");
    host.run(&script).await.gave(75, "").without("hello");
}

#[tokio::test]
async fn the_help_begins_with_examples_that_work() {
    assert_begins_with_examples("redquorum --help", 2).await;
}

#[tokio::test]
async fn the_help_of_run_begins_with_examples_that_work() {
    assert_begins_with_examples("redquorum run --help", 3).await;
}

#[tokio::test]
async fn there_are_no_other_examples_and_none_accepts_a_risk() {
    let host = Host::new(&[]);
    for subcommand in ["", "run", "status", "who", "list", "unlock", "top"] {
        let help = host.run(&format!("redquorum help {subcommand}")).await.out;
        let mut paragraphs = help.split("\n\n");
        let examples = paragraphs.find(|text| text.starts_with("Example"));
        assert_eq!(examples.is_some(), ["", "run"].contains(&subcommand));
        let examples = examples.unwrap_or_default().to_lowercase();
        assert!(!examples.contains("risk") && !examples.contains("quarantine"));
    }
}
