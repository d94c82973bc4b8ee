//! Each habit from flock(1) works, or gets the form that does.

use crate::shell::{Host, quoted};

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
async fn the_ported_cron_line_of_the_manual_locks_both_its_programs() {
    let (host, _fleet) = Host::with_masters(1).await;
    let mut manual = include_str!("../../../docs/cli.md").lines();
    let line = manual.find_map(|line| line.strip_prefix("*/5 * * * * app /usr/local/bin/"));
    let line = format!("PATH=.:$PATH; {}", line.unwrap());
    host.write("script", "#!/bin/sh\nsh idle");
    let programs = "printf '#!/bin/sh' >fetch; cp script import; chmod +x fetch import";
    host.run(programs).await.gave(0, "");
    let (first, ()) = tokio::join!(host.run(&line), async {
        host.pid("pid").await;
        assert_eq!(host.run(&line).await.gave(75, "").err, "");
        host.write("stop", "");
    });
    first.gave(0, "");
}

const RELATIVE: &str = "is a relative path";

#[tokio::test]
async fn a_script_that_locks_its_relative_path_is_warned_despite_quiet() {
    let (host, _fleet) = Host::with_masters(1).await;
    host.write("job", r#"exec redquorum run -nq "$0" -- sh idle "$1""#);
    let path = quoted(host.path("job"));
    let cron = host.start(&format!("sh {path} cron 2>cron.err"));
    host.pid("cron").await;
    let person = host.start("sh ./job person 2>person.err");
    host.pid("person").await;
    let warning = format!("warning: the lock's name \"./job\" {RELATIVE}");
    host.wait_for("person.err", &warning).await;

    // A host that skips the job warns only without --quiet.
    assert_eq!(host.run("sh ./job").await.gave(75, "").err, "");
    let skipped = host.run("redquorum run -n ./job -- true").await;
    skipped.gave(75, &warning);

    host.write("stop", "");
    assert_eq!(cron.status().await, Some(0));
    assert_eq!(person.status().await, Some(0));
    assert_eq!(host.read("cron.err"), "");
}

#[tokio::test]
async fn the_warning_of_a_relative_path_changes_neither_status_nor_output() {
    let (host, _fleet) = Host::with_disks(1).await;
    for (arguments, warnings) in [
        ("./job", 1),
        ("../bin/job", 1),
        ("./job --shared", 1),
        ("./permit --permits 2", 1),
        ("./job --once x", 1),
        ("./job --json --verbose", 1),
        ("./job --json", 0),
        ("/opt/./job", 0),
        ("team/job", 0),
        (".job", 0),
        ("job --once ./x", 0),
    ] {
        let script = format!("redquorum run {arguments} -- sh -c 'echo hello; exit 7'");
        let ran = host.run(&script).await.gave(7, "");
        assert_eq!(ran.out, "hello\n");
        let found = ran.err.matches(RELATIVE).count();
        assert_eq!(found, warnings, "{arguments}: {ran:?}");
    }
}

#[tokio::test]
async fn the_self_locking_script_of_the_manual_has_one_lock_under_each_path() {
    let (host, _fleet) = Host::with_masters(1).await;
    let mut code = include_str!("../../../docs/cli.md").split('`');
    let line = code.find(|code| code.starts_with(r#"[ "$REDQUORUM_LOCK""#));
    let line = line.unwrap().replace("\\|", "|");
    host.write("job", format!("{line}\nexec sh idle"));
    let cron = host.start(&format!("sh {}", quoted(host.path("job"))));
    host.pid("pid").await;
    host.run("sh ./job").await.gave(75, "is held by");
    host.write("stop", "");
    assert_eq!(cron.status().await, Some(0));
}
