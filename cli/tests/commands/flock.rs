//! Each habit from flock(1) works, or gets the form that does.

use crate::shell::Host;

#[tokio::test]
async fn the_options_of_flock_work_on_a_lock_that_is_named_like_a_path() {
    let (host, _fleet) = Host::with_masters(1).await;
    let run = async |flags: &str| {
        let script = format!("redquorum run {flags} /var/lock/job.lock -- sh -c 'exit 7'");
        host.run(&script).await
    };
    let reader = host.start("redquorum run -s /var/lock/job.lock -- sh idle");
    host.pid("pid").await;
    for (flags, status) in [
        ("-s", 7),
        ("-w 0", 75),
        ("-x -w 1", 75),
        ("-e -w .25", 75),
        ("--exclusive --timeout 0.25", 75),
        ("-w 0 -E 0", 0),
        ("-w0 --conflict-exit-code 1", 1),
        ("-s -E 1", 7),
        ("-so", 7),
        ("-s -x", 2),
        ("-E 256", 2),
        ("--wait=-1", 2),
        ("-w inf", 2),
    ] {
        let ran = run(flags).await;
        assert_eq!(ran.status, Some(status), "{flags}: {ran:?}");
    }
    host.write("stop", "");
    assert_eq!(reader.status().await, Some(0));
    run("-xo -w 60 -E 1").await.gave(7, "");
}

#[tokio::test]
async fn the_conflict_exit_code_replaces_no_other_status() {
    let (host, mut fleet) = Host::with_masters(1).await;
    let run = "redquorum run job -w 0 -E 0 -- sh -c 'exit 75'";
    host.run(run).await.gave(75, "");
    fleet[0].kill();
    host.run(run).await.gave(69, "");
}

#[tokio::test]
async fn what_cannot_work_is_told_the_form_that_does() {
    let host = Host::new(&[]);
    let program = "redquorum run NAME -- PROGRAM";
    let shell = "redquorum run NAME -- sh -c 'a && b'";
    for (arguments, form) in [
        ("run /var/lock/job", program),
        ("run /var/lock/job backup --password hunter2", program),
        ("run -w 5 job ./backup", program),
        ("run job -c 'backup hunter2 && report'", shell),
        ("run --config config.toml job -c 'backup hunter2'", shell),
        ("run job --command 'backup hunter2'", shell),
        ("run job 'mysql -phunter2 db'", shell),
        ("run job 'psql postgres://app:hunter2@host/db'", shell),
        ("run -x 9", "not a file descriptor"),
        ("run -u 9", "redquorum unlock NAME"),
        ("run --unlock job", "redquorum unlock NAME"),
        ("run -F job -- backup", "leave it out"),
        ("run --no-fork job -- backup", "leave it out"),
        ("-n /var/lock/job backup", "redquorum run [OPTIONS] NAME --"),
        ("/var/lock/job backup", "redquorum run [OPTIONS] NAME --"),
    ] {
        let ran = host.run(&format!("redquorum {arguments}")).await;
        ran.gave(2, form).without("hunter2");
    }
    let typo = host.run("redquorum run job --share -- true").await;
    typo.gave(2, "'--shared'").without(program);
    let help = host.run("redquorum run -h").await;
    help.gave(0, "sh -c 'a && b'");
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
