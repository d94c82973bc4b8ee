//! `run` ends the whole job, and is transparent to signals.

use rustix::process::{Pid, Signal, kill_process_group};

use crate::session;
use crate::shell::Host;
use crate::support::process::is_running;
use crate::support::wait::eventually;

/// A pipeline, a child in its own process group, and a daemon in its own session. Only on Linux are
/// those two a part of the job.
const FAMILY: &str = if cfg!(target_os = "linux") {
    "(setsid sh idle p0 &); timeout 600 sh idle p1 & sh idle p2 | sh idle p3"
} else {
    "(sh idle p0 &); sh idle p1 & sh idle p2 | sh idle p3"
};

async fn family(host: &Host) -> Vec<Pid> {
    let mut pids = Vec::new();
    for file in ["p0", "p1", "p2", "p3"] {
        pids.push(host.pid(file).await);
    }
    pids
}

#[tokio::test]
async fn a_loss_ends_all_descendants_and_nothing_else() {
    // With a long TTL no extension is due, so the master must report the deletion.
    for (kind, trap) in [
        ("--ttl 1h", "trap '' TERM;"),
        ("--permits 2 --ttl 1h", ""),
        ("--shared", ""),
    ] {
        let (host, fleet) = Host::with_masters(1).await;
        host.write("job", format!("{trap} {FAMILY}"));
        let run = host.start(&format!(
            "sh -c 'sh idle other & exec redquorum run a {kind} -- sh job' 2>err"
        ));
        let pids = family(&host).await;
        fleet[0].wipe().await;
        assert_eq!(run.status().await, Some(74));
        assert!(!pids.into_iter().any(is_running), "{kind}");
        assert!(is_running(host.pid("other").await));
        host.wait_for("err", "the lock was lost, and the program was ended")
            .await;
    }
}

#[tokio::test]
async fn the_job_ends_if_the_command_is_killed() {
    for kill in [rustix::process::kill_process, kill_process_group] {
        let (host, _fleet) = Host::with_masters(1).await;
        let run = host.start("redquorum run a --ttl 5m -- sh -c 'sh idle a | sh idle b'");
        let pids = [host.pid("a").await, host.pid("b").await];
        kill(run.pid(), Signal::KILL).unwrap();
        eventually("the job ends", async || !pids.into_iter().any(is_running)).await;
    }
}

#[tokio::test]
async fn the_job_ends_if_the_command_is_stopped_for_the_whole_lease() {
    let (host, _fleet) = Host::with_masters(1).await;
    let run = host.start(&format!("redquorum run a -- sh -c '{FAMILY}' 2>err"));
    let pids = family(&host).await;
    run.signal(Signal::STOP);
    eventually("the job ends", async || {
        !pids.iter().copied().any(is_running)
    })
    .await;
    host.run("redquorum run a -- true").await.gave(0, "");
    run.signal(Signal::CONT);
    assert_eq!(run.status().await, Some(74));
}

/// With many at once, some jobs get the CPU before their `run` goes on.
#[tokio::test]
async fn a_job_is_guarded_from_its_first_instruction() {
    let (host, _fleet) = Host::with_masters(1).await;
    host.write("job", "kill -STOP $PPID; echo $$ >$1; exec sleep 100");
    let names = Vec::from_iter((0..60).map(|number| format!("job{number}")));
    let mut runs = Vec::new();
    for name in &names {
        runs.push(host.start(&format!("redquorum run {name} -q -- sh job {name}")));
    }
    for name in &names {
        let pid = host.pid(name).await;
        eventually("the job ends", async || !is_running(pid)).await;
    }
}

#[tokio::test]
async fn a_cancelled_job_keeps_the_lock_until_its_children_have_cleaned_up() {
    let (host, fleet) = Host::with_masters(1).await;
    host.write("slow", "trap 'sh idle cleaning; exit' TERM; . ./idle");
    let run = host.start(&format!(
        "redquorum run a -- sh -c 'sh slow & {FAMILY}' 2>err"
    ));
    let pids = family(&host).await;
    host.pid("pid").await;
    run.signal(Signal::TERM);
    host.pid("cleaning").await;
    eventually("the rest ends", async || {
        !pids.iter().copied().any(is_running)
    })
    .await;
    assert!(fleet[0].get("a").await.is_some());
    host.write("stop", "");
    assert_eq!(run.status().await, Some(143));
    assert_eq!(fleet[0].get("a").await, None);
}

#[tokio::test]
async fn each_signal_arrives_once() {
    let (host, fleet) = Host::with_masters(1).await;
    // The numbers of USR1 and USR2 differ between systems.
    let signals = [
        Signal::HUP,
        Signal::INT,
        Signal::QUIT,
        Signal::USR1,
        Signal::USR2,
        Signal::ALARM,
        Signal::TERM,
    ];
    let traps = signals.map(|signal| format!("trap 'echo {0} >> got' {0}", signal.as_raw()));
    host.write("job", traps.join("; ") + "; . ./idle; exit 3");
    let run = session::start(&host, "redquorum run a -- sh job 2>err");
    host.pid("pid").await;
    let mut expected = String::new();
    for signal in signals {
        kill_process_group(run.pid(), signal).unwrap();
        expected += &format!("{}\n", signal.as_raw());
        host.wait_for("got", &expected).await;
    }
    host.write("stop", "");
    assert_eq!(run.status().await, Some(3));
    assert_eq!(host.read("got"), expected);
    assert_eq!(fleet[0].get("a").await, None);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn nohup_protects_the_job_and_the_waiter() {
    let (host, fleet) = Host::with_masters(1).await;
    let masks = "grep -E 'SigIgn|SigBlk' /proc/self/status";
    let mask = |out: &str| -> Vec<u64> {
        // The C library has its own use for signals above 31.
        out.lines()
            .map(|line| u64::from_str_radix(&line[8..], 16).unwrap() & 0x7fff_ffff)
            .collect()
    };
    let alone = host.run(&format!("nohup {masks}")).await;
    let under = host.run(&format!("nohup redquorum run a -- {masks}")).await;
    assert_eq!(mask(&under.out), mask(&alone.out));

    let holder = session::start(&host, "nohup redquorum run a -- sh idle");
    host.pid("pid").await;
    let waiter = session::start(&host, "nohup redquorum run a -q -- true");
    fleet.wait_until_queued("a", 1).await;
    holder.signal(Signal::HUP);
    waiter.signal(Signal::HUP);
    host.write("stop", "");
    assert_eq!(
        (holder.status().await, waiter.status().await),
        (Some(0), Some(0))
    );
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn orphans_are_adopted_and_reaped() {
    let (host, _fleet) = Host::with_masters(1).await;
    let run = host.start("redquorum run a -- sh -c '(sh idle orphan &); sh idle'");
    host.pid("pid").await;
    let orphan = host.pid("orphan").await;
    let status = format!("/proc/{orphan}/status");
    host.wait_for(&status, &format!("PPid:\t{}\n", run.pid()))
        .await;
    rustix::process::kill_process(orphan, Signal::KILL).unwrap();
    eventually("it is reaped", async || host.read(&status).is_empty()).await;
}

#[tokio::test]
#[ignore = "needs root on Linux, with the right to create namespaces"]
async fn as_root_it_works_as_process_1_without_proc() {
    let (host, fleet) = Host::with_masters(1).await;
    let container =
        r#"unshare --pid --mount --kill-child sh -c 'mount -t tmpfs none /proc && exec "$@"' -"#;
    host.run(&format!(
        "{container} redquorum run a -- sh -c 'echo parent $PPID.'"
    ))
    .await
    .gave(0, "parent 1.");
    let run = host.start(&format!(
        "{container} redquorum run a -- sh -c 'sh idle | cat' 2>err"
    ));
    host.wait_for("pid", "\n").await;
    fleet[0].wipe().await;
    assert_eq!(run.status().await, Some(74));
    host.wait_for("err", "the lock was lost, and the program was ended")
        .await;
}

#[tokio::test]
#[ignore = "needs root on Linux"]
async fn as_root_a_job_that_cannot_be_killed_is_reported_with_its_pid() {
    let (host, fleet) = Host::with_masters(1).await;
    // Without CAP_KILL, root can't signal another user's process, just as a user can't signal
    // sudo's child.
    let weak = "setpriv --bounding-set -kill --inh-caps -kill";
    let other_user = "setpriv --reuid 65534";
    host.run(&format!("chmod -R a+rwX . && {weak} {other_user} true"))
        .await
        .gave(0, "");
    let run = host.start(&format!(
        "{weak} redquorum run a -- {other_user} sh idle 2>err"
    ));
    let pid = host.pid("pid").await;
    fleet[0].wipe().await;
    assert_eq!(run.status().await, Some(74));
    host.wait_for(
        "err",
        &format!("still running because it can't be killed (pid {pid}"),
    )
    .await;
    assert!(is_running(pid));
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn a_program_in_a_session_of_its_own_keeps_the_lock_and_gets_signals() {
    let (host, fleet) = Host::with_masters(1).await;
    let run = host.start("redquorum run a -- setsid sh idle >log 2>&1");
    let pid = host.pid("pid").await;
    assert!(fleet[0].get("a").await.is_some());
    kill_process_group(run.pid(), Signal::TERM).unwrap();
    assert_eq!(run.status().await, Some(143));
    assert!(!is_running(pid));
}

#[tokio::test]
async fn a_script_that_traps_an_interrupt_leaves_no_worker() {
    let (host, _fleet) = Host::with_masters(1).await;
    host.write("job", "trap 'exit 1' INT; sh idle & wait");
    let run = session::start(&host, "redquorum run a -- sh job >log 2>&1");
    let pid = host.pid("pid").await;
    kill_process_group(run.pid(), Signal::INT).unwrap();
    assert_eq!(run.status().await, Some(1));
    assert!(!is_running(pid));
}
