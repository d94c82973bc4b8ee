//! `?restart_quarantine=` in the URLs of masters, sentinels and cluster nodes.

use redquorum::{Builder, Redlock};

const OFF: &str = "?restart_quarantine=false";

fn masters(parameters: &[&str]) -> Builder {
    Redlock::builder().masters(urls(parameters))
}

fn urls(parameters: &[&str]) -> Vec<String> {
    let url = |(number, parameters)| format!("redis://127.0.0.1:{}{parameters}", number + 1);
    parameters.iter().enumerate().map(url).collect()
}

fn sentinel(master: &str, sentinels: &[&str]) -> Builder {
    Redlock::builder().sentinel(format!("redis://group{master}"), urls(sentinels))
}

fn cluster(nodes: &[&str]) -> Builder {
    Redlock::builder().cluster(urls(nodes), 3)
}

#[test]
fn the_url_turns_the_quarantine_off_unless_something_turns_it_on() {
    let on = "?restart_quarantine=true";
    for (builder, is_on) in [
        (masters(&[""]), true),
        (masters(&[OFF]), false),
        (masters(&[OFF; 64]), false),
        (
            masters(&["/3?protocol=resp3&restart-quarantine=False"]),
            false,
        ),
        (masters(&[on, ""]), true),
        (masters(&[OFF]).restart_quarantine(true), true),
        (masters(&[on]).restart_quarantine(false), true),
        (masters(&[""]).restart_quarantine(false), false),
        (sentinel(OFF, &["", OFF]), false),
        (sentinel("", &["", on]).restart_quarantine(false), true),
        (cluster(&[OFF, OFF]), false),
    ] {
        let redlock = builder.clone().build().unwrap();
        assert_eq!(redlock.has_restart_quarantine(), is_on, "{builder:?}");
    }
}

#[test]
fn urls_that_disagree_are_refused() {
    for builder in [
        masters(&[OFF, ""]),
        masters(&["", OFF]).restart_quarantine(true),
        masters(&[OFF, OFF, "?restart_quarantine=true"]),
        sentinel("", &[OFF]),
        sentinel(OFF, &["?restart_quarantine=true"]),
        sentinel(OFF, &[""]).masters(["redis://127.0.0.1:9"]),
        cluster(&["", OFF]),
    ] {
        let error = builder.build().unwrap_err().to_string();
        assert_contains!(error, "it keeps the quarantine on, but the URL of");
    }
}

#[test]
fn a_misspelt_or_contradictory_value_is_refused_and_not_quoted() {
    for value in [
        "",
        "=",
        "=flase",
        "=0",
        "=S3CRET",
        "=false&restart_quarantine=true",
    ] {
        let builder = masters(&[&format!("?restart_quarantine{value}")]);
        let error = builder.build().unwrap_err().to_string();
        assert_contains!(error, "`restart_quarantine` is");
        assert!(!error.contains("S3CRET"), "{error}");
    }
}
