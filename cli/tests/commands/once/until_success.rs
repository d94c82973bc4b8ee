//! With `--until-success`, a run that fails, is killed or loses its lock does not count.

use futures::future::join_all;
use rustix::process::Signal;

use super::{in_each_mode, run};
use crate::shell::Host;

#[tokio::test]
async fn a_failed_run_counts_unless_only_success_does() {
    let (host, _fleet) = Host::with_disks(3).await;
    in_each_mode(async |job, _| {
        let failed = run(&host, &format!("{job} -- sh -c 'exit 3'")).await;
        if job.contains("--until-success") {
            failed.gave(3, "").assert_no_warning();
            let missing = run(&host, &format!("{job} -- ./missing")).await;
            missing.gave(127, "").without("unlock");
            run(&host, &format!("{job} -- true")).await.gave(0, "");
        } else {
            failed.gave(3, "redquorum unlock");
        }
        let again = run(&host, &format!("{job} -- true")).await;
        again.gave(75, "already run");
    })
    .await;
}

#[tokio::test]
async fn a_waiter_takes_over_from_a_run_that_ends_without_success() {
    let (host, fleet) = Host::with_masters(1).await;
    let cases = [(Signal::TERM, Some(143)), (Signal::KILL, None)];
    join_all(cases.map(async |(signal, status)| {
        let name = format!("job{}", signal.as_raw());
        let job = format!("redquorum run {name} --once a --until-success --ttl 1h -q --");
        let first = host.start(&format!("{job} sh idle {name}"));
        host.pid(&name).await;
        let waiter = host.start(&format!("{job} sh -c 'exit 7'"));
        fleet.wait_until_queued(&name, 1).await;
        first.signal(signal);
        assert_eq!(first.status().await, status);
        if signal == Signal::KILL {
            // Nobody releases this key, so let it expire.
            fleet[0].run(&format!("PEXPIRE {name} 1")).await;
        }
        assert_eq!(waiter.status().await, Some(7));
    }))
    .await;
}

#[tokio::test]
async fn a_run_that_loses_its_lock_is_ended_and_is_no_success() {
    let (host, fleet) = Host::with_masters(1).await;
    let job = "job --once a --until-success --";
    let url = fleet[0].url();
    let script = format!("trap \"exit 0\" TERM; redis-cli -u {url} del job; sh idle & wait");
    let lost = run(&host, &format!("{job} sh -c '{script}'")).await;
    lost.gave(74, "the lock was lost");
    run(&host, &format!("{job} true")).await.gave(0, "");
}
