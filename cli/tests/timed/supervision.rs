//! A job does not outlive its lease.

use std::time::{Duration, Instant};

use crate::shell::Host;
use crate::support::machine;
use crate::support::process::is_running;
use crate::support::wait::eventually;

#[tokio::test]
async fn when_masters_hang_the_job_gets_sigterm_and_has_ended_before_its_lease() {
    let _alone = machine::alone().await;
    for reaction in ["exit", "true"] {
        let (host, mut fleet) = Host::with_masters(3).await;
        host.write(
            "job",
            format!("trap 'echo warned >log; {reaction}' TERM; . ./idle"),
        );
        let run = host.start("redquorum run a --ttl 4s -- sh job 2>err");
        let job = host.pid("pid").await;
        fleet.iter_mut().for_each(|server| server.stop());
        let stopped = Instant::now();
        eventually("the job ends", async || !is_running(job)).await;
        let took = stopped.elapsed();
        assert!(took < Duration::from_secs(4), "{reaction}: {took:?}");
        assert_eq!(run.status().await, Some(74));
        assert_eq!(host.read("log"), "warned\n");
        host.wait_for("err", "could not be extended, and expires in")
            .await;
    }
}

/// Each signal makes `run` send the watchdog a line, as every tenth of a second does on a terminal.
#[tokio::test]
#[cfg(target_os = "linux")]
async fn the_watchdog_keeps_up_with_a_job_of_many_threads() {
    use rustix::process::Signal;

    let _alone = machine::alone().await;
    let library = crate::support::preload::threads(1000);
    let env = crate::shell::preloading(&library);
    for signal in [Signal::KILL, Signal::STOP] {
        let (host, _fleet) = Host::with_masters(1).await;
        host.write("job", format!("{env} sleep 100 & echo $! >pid; wait"));
        let run = host.start("redquorum run a --ttl 4s -- sh job 2>err");
        let worker = host.pid("pid").await;
        let status = format!("/proc/{worker}/status");
        host.wait_for(&status, "Threads:\t1001").await;
        for _ in 0..2000 {
            run.signal(Signal::WINCH);
            std::thread::sleep(Duration::from_micros(200));
        }
        run.signal(signal);
        host.run("redquorum run a --ttl 4s -- true")
            .await
            .gave(0, "");
        assert!(!is_running(worker), "{signal:?}");
    }
}
