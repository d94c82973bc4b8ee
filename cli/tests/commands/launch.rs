//! How the program is started, and what it inherits. One that never started counts for nothing.

use futures::future::join_all;

use crate::once::run;
use crate::shell::Host;
use crate::support::fleet::Fleet;

/// Each way in which a run leaves a key behind.
const MODES: [&str; 5] = [
    "--once a",
    "--once-per 350d",
    "--once a --until-success",
    "--min-hold 1h",
    "--min-hold 1h --permits 1",
];

async fn host_with_programs() -> (Host, Fleet) {
    let (host, fleet) = Host::with_masters(3).await;
    std::fs::create_dir(host.path("bin")).unwrap();
    for (name, text) in [
        ("good", "#! /bin/sh -e\necho runs"),
        ("bare", "echo runs"),
        ("found", "#!/usr/bin/env sh\necho runs"),
        ("bad", "#!/no/interpreter\n"),
        ("crlf", "#!/bin/sh\r\necho runs\r\n"),
        ("unfound", "#!/usr/bin/env no-interpreter\n"),
        ("forbidden", "#!./config.toml\n"),
        ("nested", "#!./bad\n"),
    ] {
        host.write(&format!("bin/{name}"), text);
    }
    // A file that another thread's child still has open for writing can't be executed: copy it.
    host.run("chmod +x bin/*; cp bin/* .").await.gave(0, "");
    (host, fleet)
}

async fn assert_unused(host: &Host, job: &str) {
    let next = host
        .run(&format!("redquorum run {job} --wait 0s -- ./good"))
        .await;
    assert_eq!(next.gave(0, "").out, "runs\n");
}

#[tokio::test]
async fn a_program_that_is_plainly_broken_never_asks_for_the_lock() {
    let (host, fleet) = host_with_programs().await;
    let programs = [
        ("./typo", 127, "./typo: No such file"),
        ("typo", 127, "typo: No such file"),
        ("''", 127, "No such file"),
        ("./config.toml", 126, "Permission denied"),
        ("./bin", 126, "Permission denied"),
        ("./good/x", 126, "Not a directory"),
        ("./bad", 127, "its interpreter \"/no/interpreter\""),
        ("./crlf", 127, "its interpreter \"/bin/sh\\r\""),
        ("./unfound", 127, "its interpreter \"no-interpreter\""),
        ("./forbidden", 126, "its interpreter \"./config.toml\""),
    ];
    for ((program, status, text), mode) in programs.into_iter().zip(MODES.iter().cycle()) {
        let job = format!("redquorum run job {mode} -q -- {program}");
        host.run(&job).await.gave(status, text).without("unlock");
    }
    // Even a short hold would refuse a host that does not wait.
    for server in fleet.iter() {
        assert_eq!(server.calls(&["set", "eval", "evalsha"]).await, 0);
    }
}

#[tokio::test]
async fn a_program_that_fails_to_start_under_the_lock_gives_its_run_back() {
    let (host, _fleet) = host_with_programs().await;
    join_all(MODES.iter().enumerate().map(async |(number, mode)| {
        let job = format!("job{number} {mode}");
        let ran = host.run(&format!("redquorum run {job} -- ./nested")).await;
        ran.gave(127, "./nested").without("unlock");
        assert_unused(&host, &job).await;
    }))
    .await;
}

#[tokio::test]
async fn a_program_that_vanishes_during_the_wait_gives_its_run_back() {
    let (host, fleet) = host_with_programs().await;
    let holder = host.start("redquorum run job -- sh idle");
    host.pid("pid").await;
    let waiter = host.start("redquorum run job --once-per 350d -w 1h --json -- ./bare 2>err");
    fleet.wait_until_queued("job", 1).await;
    host.run("chmod -x bare; touch stop").await.gave(0, "");
    assert_eq!(holder.status().await, Some(0));
    assert_eq!(waiter.status().await, Some(126));
    let error: serde_json::Value = serde_json::from_str(&host.read("err")).unwrap();
    assert!(
        error["error"].as_str().unwrap().starts_with("./bare: "),
        "{error}"
    );
    assert_unused(&host, "job --once-per 350d").await;
}

#[tokio::test]
async fn a_program_that_has_started_counts_whatever_its_status() {
    let (host, _fleet) = Host::with_masters(3).await;
    for (number, mode) in ["--once a", "--min-hold 1h"].iter().enumerate() {
        for status in [126, 127] {
            let job = format!("redquorum run job{number}-{status} {mode} --wait 0s --");
            host.run(&format!("{job} sh -c 'exit {status}'"))
                .await
                .gave(status, "");
            host.run(&format!("{job} true")).await.gave(75, "");
        }
    }
}

#[tokio::test]
async fn whatever_a_shell_can_start_passes_the_check() {
    let (host, _fleet) = host_with_programs().await;
    let shadows = "mkdir -p a/good b c; touch b/good; cp bad c/good; rq=$(command -v redquorum)";
    for (number, (path, program)) in [
        ("PATH=\"$PATH\"", "./good"),
        ("PATH=\"$PATH\"", "./bare"),
        ("PATH=\"$PATH\"", "./found"),
        ("PATH=missing:a:b:c:.", "good"),
        ("PATH=missing:", "good"),
        ("-u PATH", "echo runs"),
    ]
    .into_iter()
    .enumerate()
    {
        let line = format!("{shadows}; env {path} \"$rq\" run job --once {number} -- {program}");
        assert_eq!(host.run(&line).await.gave(0, "").out, "runs\n", "{line}");
    }
}

#[tokio::test]
async fn the_program_inherits_the_open_files_of_the_command_and_one_more() {
    let (host, _fleet) = Host::with_masters(1).await;
    let list = "ls /dev/fd 7<idle";
    let direct = host.run(list).await.gave(0, "7").out;
    let under = host
        .run(&format!("redquorum run job --once a -- {list}"))
        .await;
    let under = under.gave(0, "").out;
    let (inherited, added): (Vec<_>, Vec<_>) = under
        .lines()
        .partition(|fd| direct.lines().any(|other| other == *fd));
    assert_eq!(inherited, Vec::from_iter(direct.lines()));
    // A script may reuse the descriptors up to 9.
    assert_matches!(added[..], [fd] if fd.len() > 1);
}

#[tokio::test]
async fn the_program_gets_its_fencing_token_or_permit() {
    let (host, _fleet) = Host::with_masters(3).await;
    let number = async |flags, variable| {
        let script = format!("redquorum run a {flags} -- printenv REDQUORUM_{variable}");
        let ran = host.run(&script).await.gave(0, "");
        ran.out.trim().parse::<u64>().unwrap()
    };
    let first = number("", "FENCING_TOKEN").await;
    assert!(first < number("", "FENCING_TOKEN").await);
    assert_eq!(number("--permits 1", "PERMIT").await, 0);
}

#[tokio::test]
async fn a_nested_run_does_not_pass_on_the_outer_token_or_permit() {
    let (host, _fleet) = Host::with_masters(1).await;
    let token = "REDQUORUM_FENCING_TOKEN=";
    let permit = "REDQUORUM_PERMIT=";
    for (inner, has_token, has_permit) in [
        ("--shared", false, false),
        ("--permits 2", false, true),
        ("", true, false),
        ("--once a", true, false),
    ] {
        for outer in ["", "--permits 2"] {
            let name = outer.len();
            let line = format!("a {outer} -- redquorum run b{name} {inner} -- env");
            let env = run(&host, &line).await.gave(0, "REDQUORUM_LOCK=b").out;
            let found = (env.contains(token), env.contains(permit));
            assert_eq!(found, (has_token, has_permit), "{line}: {env}");
        }
    }
}

#[tokio::test]
async fn a_program_that_cannot_start_is_reported_in_json() {
    let (host, _fleet) = Host::with_masters(1).await;
    for (program, status) in [("/no/program", 127), ("./idle", 126)] {
        let ran = host
            .run(&format!("redquorum run a -w 1h --json -- {program}"))
            .await;
        assert!(ran.gave(status, program).json()["error"].is_string());
    }
}

#[tokio::test]
async fn a_quoted_command_line_is_told_a_form_that_runs_all_of_it_under_the_lock() {
    let (host, _fleet) = Host::with_disks(1).await;
    for flags in ["", "--once a"] {
        let run = format!("redquorum run job {flags}");
        let line = r#""echo 'a  b' && printenv REDQUORUM_LOCK""#;
        let ran = host.run(&format!("{run} -- {line}")).await.gave(127, "");
        assert!(ran.err.contains("put `sh -c` before it"), "{ran:?}");
        let mended = host.run(&format!("{run} -- sh -c {line}")).await;
        assert_eq!(mended.gave(0, "").out, "a  b\njob\n");
    }
    host.write("not executable", "");
    for (program, status) in [("typo", 127), ("'./not executable'", 126)] {
        let ran = host.run(&format!("redquorum run job -- {program}")).await;
        ran.gave(status, "").without("sh -c");
    }
}

#[tokio::test]
async fn a_nested_run_is_refused_only_if_it_would_deadlock() {
    let (host, _fleet) = Host::with_masters(3).await;
    for (outer, inner, deadlocks) in [
        ("a", "a -q", true),
        ("a -- redquorum run b", "a", true),
        ("a --shared", "a", true),
        ("a", "a --shared", true),
        ("a --permits 1", "a --permits 1", true),
        ("a --permits 2", "a --permits 2", false),
        ("a --shared", "a --shared", false),
        ("a", "a --key-prefix other:", false),
    ] {
        let ran = host
            .run(&format!(
                "redquorum run {outer} -- redquorum run {inner} -- echo ran"
            ))
            .await;
        if deadlocks {
            ran.gave(75, "deadlock");
        } else {
            ran.gave(0, "ran");
        }
    }
}
