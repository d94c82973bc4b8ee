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
async fn a_script_that_locks_its_relative_path_does_not_run_beside_itself() {
    let (host, _fleet) = Host::with_masters(1).await;
    host.write("job", r#"exec redquorum run -nq "$0" -- sh $1"#);
    let cron = host.start(&format!("sh {} idle", quoted(host.path("job"))));
    host.pid("pid").await;
    let person = host.run("sh ./job").await;
    let person = person.gave(65, &format!("the lock's name \"./job\" {RELATIVE}"));
    person.gave(65, "--accept-risk relative-name)");
    host.write("stop", "");
    assert_eq!(cron.status().await, Some(0));
}

#[tokio::test]
async fn a_relative_name_is_refused_for_each_kind_of_lock_unless_the_risk_is_accepted() {
    let (host, _fleet) = Host::with_disks(1).await;
    for (arguments, is_refused) in [
        ("./job", true),
        ("../bin/job", true),
        ("./job --shared", true),
        ("./permit --permits 2", true),
        ("./job --once x", true),
        ("./job --json", true),
        ("./job --accept-risk relative-name", false),
        ("/opt/./job", false),
        ("team/job", false),
        (".job", false),
        ("job --once ./x", false),
    ] {
        let script = format!("redquorum run {arguments} -- echo hello");
        let ran = host.run(&script).await;
        if is_refused {
            ran.gave(65, RELATIVE).without("hello");
        } else {
            ran.gave(0, "hello").assert_no_warning();
        }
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
