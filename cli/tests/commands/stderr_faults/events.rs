//! Each row of the table of events in docs/cli.md, under each fault of stderr. A TTL of an hour
//! shows that the supervisor has acted, and not the watchdog or the key's expiry.

use rustix::process::{Pid, Signal, kill_process};

use super::helpers::case::{WARNS, for_each_fault};
use crate::shell::Host;
use crate::support::fleet::Fleet;
use crate::support::process::is_running;
use crate::support::wait::eventually;

const WARNS_WITH_LONG_TTL: &str = "--once-per 1d --ttl 1h";

/// The program, and a child that only the supervisor or the watchdog can end.
const FAMILY: &str = "sh sleeper child & . ./sleeper";

async fn family(host: &Host) -> [Pid; 2] {
    [host.pid("pid").await, host.pid("child").await]
}

async fn until_ended(pids: [Pid; 2]) {
    eventually("the job ends", async || !pids.into_iter().any(is_running)).await;
}

fn is_stopped(pid: Pid) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"));
    stat.unwrap().contains(") T ")
}

#[tokio::test]
async fn the_program_exits() {
    for_each_fault(async |case| {
        let run = case
            .start(WARNS_WITH_LONG_TTL, "bash detach sh idle & exit 7")
            .await;
        assert_eq!(run.status().await, Some(7));
        assert!(!case.is_locked().await);
        assert!(is_running(case.host.pid("pid").await));
    })
    .await;
}

#[tokio::test]
async fn the_program_outlasts_its_first_lease() {
    for_each_fault(async |case| {
        let run = case.start(WARNS, "exec sleep 11").await;
        assert_eq!(run.status().await, Some(0));
    })
    .await;
}

#[tokio::test]
async fn the_program_is_missing() {
    for_each_fault(async |case| {
        let run = case.start_program("--ttl 1h", "./missing").await;
        assert_eq!(run.status().await, Some(127));
        assert!(!case.is_locked().await);
    })
    .await;
}

#[tokio::test]
async fn a_signal_kills_the_program_and_its_child_ignores_sigterm() {
    for_each_fault(async |case| {
        let script = format!("trap '' TERM; {FAMILY}");
        let run = case.start(WARNS_WITH_LONG_TTL, &script).await;
        let [program, child] = family(&case.host).await;
        kill_process(program, Signal::KILL).unwrap();
        assert_eq!(run.status().await, Some(137));
        assert!(!is_running(child));
        assert!(!case.is_locked().await);
    })
    .await;
}

#[tokio::test]
async fn the_time_limit_is_reached() {
    for_each_fault(async |case| {
        let flags = format!("{WARNS_WITH_LONG_TTL} --time-limit 500ms");
        let run = case.start(&flags, FAMILY).await;
        assert_eq!(run.status().await, Some(124));
        assert!(!case.is_locked().await);
    })
    .await;
}

#[tokio::test]
async fn the_lock_cannot_be_extended() {
    for_each_fault(async |case| {
        // A master of its own, because the other cases may not have their locks yet.
        let mut fleet = Fleet::start(1).await;
        let flags = format!("{WARNS} --masters {}", fleet[0].url());
        let run = case.start(&flags, FAMILY).await;
        let pids = family(&case.host).await;
        fleet[0].stop();
        assert_eq!(run.status().await, Some(74));
        assert!(!pids.into_iter().any(is_running));
    })
    .await;
}

#[tokio::test]
async fn max_hold_is_over() {
    for_each_fault(async |case| {
        let config = case.host.read("config.toml") + "max-hold = '1ms'";
        case.host.write("config.toml", config);
        let run = case.start(WARNS, FAMILY).await;
        let pids = family(&case.host).await;
        assert_eq!(run.status().await, Some(74));
        assert!(!pids.into_iter().any(is_running));
    })
    .await;
}

#[tokio::test]
async fn the_lock_is_deleted() {
    for_each_fault(async |case| {
        let run = case.start(WARNS_WITH_LONG_TTL, FAMILY).await;
        let pids = family(&case.host).await;
        case.delete_lock().await;
        assert_eq!(run.status().await, Some(74));
        assert!(!pids.into_iter().any(is_running));
    })
    .await;
}

#[tokio::test]
async fn the_command_is_killed() {
    for_each_fault(async |case| {
        let run = case.start(WARNS_WITH_LONG_TTL, FAMILY).await;
        let pids = family(&case.host).await;
        run.signal(Signal::KILL);
        until_ended(pids).await;
    })
    .await;
}

#[tokio::test]
async fn the_command_is_stopped_until_the_lease_ends() {
    for_each_fault(async |case| {
        let run = case.start(WARNS, FAMILY).await;
        let pids = family(&case.host).await;
        run.signal(Signal::STOP);
        until_ended(pids).await;
        // The watchdog acts shortly before the lease ends.
        eventually("the key expires", async || !case.is_locked().await).await;
        run.signal(Signal::CONT);
        assert_eq!(run.status().await, Some(74));
    })
    .await;
}

#[tokio::test]
async fn each_signal_is_forwarded_once() {
    for_each_fault(async |case| {
        let script =
            "for s in 1 2 3 10 12 14 15; do trap \"echo $s >>got\" $s; done; . ./idle; exit 3";
        let run = case.start(WARNS_WITH_LONG_TTL, script).await;
        case.host.pid("pid").await;
        let mut expected = String::new();
        for number in [1, 2, 3, 10, 12, 14, 15] {
            run.signal(Signal::from_named_raw(number).unwrap());
            expected += &format!("{number}\n");
            case.host.wait_for("got", &expected).await;
        }
        case.host.write("stop", "");
        assert_eq!(run.status().await, Some(3));
        assert_eq!(case.host.read("got"), expected);
        assert!(!case.is_locked().await);
    })
    .await;
}

/// With a signal, because typing Ctrl-Z would also undo Ctrl-S.
#[tokio::test]
async fn the_job_is_suspended_and_continued() {
    for_each_fault(async |case| {
        let run = case.start(WARNS_WITH_LONG_TTL, ". ./sleeper").await;
        let pids = [run.pid(), case.host.pid("pid").await];
        run.signal(Signal::TSTP);
        eventually("both stop", async || pids.into_iter().all(is_stopped)).await;
        run.signal(Signal::CONT);
        eventually("both go on", async || !pids.into_iter().any(is_stopped)).await;
        run.signal(Signal::TERM);
        assert_eq!(run.status().await, Some(143));
        assert!(!case.is_locked().await);
    })
    .await;
}
