//! The manual shows the examples' own code. Its other samples are run in `tests/memory/api/samples.rs`, or as doctests.

const BASIC: &str = include_str!("../../examples/basic.rs");
const CHECKOUT: &str = include_str!("../../examples/checkout.rs");
const JOB: &str = include_str!("../../examples/job.rs");
const LEADER: &str = include_str!("../../examples/leader.rs");

/// The samples of the page that rustdoc does not run are whole items of these examples, in this order.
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
    assert_shows(include_str!("../../README.md"), &[BASIC]);
    let recipes = [CHECKOUT, CHECKOUT, CHECKOUT, JOB, LEADER, LEADER];
    assert_shows(include_str!("../../docs/jobs.md"), &recipes);
}
