//! `max_pause` shortens the pause after an incident that may have lost locks, and holders keep
//! theirs.

use futures::future::join_all;
use redquorum::Wait;
use tokio::time::sleep;

use crate::endpoint::replicated;
use crate::maintenance::{Maintenance, Report};
use crate::sentinel::fail_over;
use crate::support::kind::Kind;
use crate::support::proxy::Proxy;
use crate::support::sentinels::Group;
use crate::support::server::Server;
use crate::support::wait::finished;
use crate::target::{Target, until_new_clients_vote};
use crate::{SECOND, switchover};

async fn with_limit(target: Target, event: impl Future<Output = ()>) -> Report {
    // With the limit, clients would vote while the servers are still in their first quarantine.
    until_new_clients_vote(&target).await;
    let target = target.with("max-pause = '3s'");
    Maintenance::on(&target).run(event).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_the_pause_after_a_restart_is_limited() {
    let mut server = Server::start().await;
    let target = Target::masters(vec![server.url()]);
    let restart = async {
        server.kill();
        sleep(SECOND).await;
        server.restart().await;
    };
    let report = with_limit(target, restart).await;
    report.assert_granted_within(6 * SECOND);
    report.assert_none_lost();
}

/// The pause is over before the proof is there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_a_switchover_spares_tickets_the_quarantine_however_short_the_pause() {
    let (primary, replica, endpoint) = replicated().await;
    let target = Target::masters(vec![endpoint.url()]);
    until_new_clients_vote(&target).await;
    let redlock = target.with("max-pause = '1ms'").client().await;
    let lock = redlock.lock("a").await.unwrap();
    let ticket = lock.detach(60 * SECOND).await.unwrap();
    switchover::behind(&endpoint, &primary, &replica).await;
    sleep(5 * SECOND).await;
    let resumed = redlock.resume(&ticket).wait(Wait::No).await.unwrap();
    assert!(resumed.is_valid());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_the_pause_after_a_sentinel_failover_is_limited() {
    let group = Group::start_with(&[]).await;
    let report = with_limit(Target::sentinel(group.sentinel_urls()), fail_over(&group)).await;
    report.assert_granted_within(6 * SECOND);
    report.assert_none_lost();
}

/// What a server does between its start and its first write.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Startup {
    Unreachable,
    Stopped,
    Loading,
    AwaitsReplica,
}

impl Startup {
    /// A server whose next start is slow.
    async fn server(self, seconds: u32) -> Server {
        let settings = match self {
            Self::Loading => {
                "--key-load-delay 20000 --loading-process-events-interval-bytes 1024 --rdbcompression no"
            }
            Self::AwaitsReplica => "--min-replicas-to-write 1",
            Self::Unreachable | Self::Stopped => "",
        };
        let server = Server::start_with(&Vec::from_iter(settings.split_whitespace())).await;
        server.run("CONFIG SET min-replicas-to-write 0").await;
        for key in 0..50 * seconds {
            server.run(&format!("SETRANGE data:{key} 1024 x")).await;
        }
        server.run("SAVE").await;
        server
    }

    async fn restart(self, server: &mut Server, proxy: &Proxy, seconds: u32) {
        if matches!(self, Self::Unreachable | Self::Stopped) {
            proxy.refuse().await;
        }
        let startup = sleep(seconds * SECOND);
        server.restart().await;
        if self == Self::Stopped {
            server.stop();
            proxy.accept().await;
        }
        startup.await;
        match self {
            Self::Unreachable => proxy.accept().await,
            Self::Stopped => server.cont(),
            Self::Loading => {}
            Self::AwaitsReplica => server.run("CONFIG SET min-replicas-to-write 0").await,
        }
    }

    /// New processes ask for held locks, until one of them has got a free lock after the restart.
    async fn keeps_holders_alone(self, seconds: u32) {
        let mut server = self.server(seconds).await;
        let proxy = Proxy::in_front_of(server.addr()).await;
        let target = Target::masters(vec![proxy.url()]);
        // A ticket needs the full quarantine.
        until_new_clients_vote(&target).await;
        let target = target.with("max-pause = '3s'");
        let holder = target.client().await;
        let kinds = Vec::from_iter(Kind::ALL.into_iter().filter(|kind| kind.has_guard()));
        let mut held = Vec::new();
        for kind in &kinds {
            let call = kind.call(&holder, &format!("{kind:?}")).auto_extend();
            held.push(call.acquire(Wait::No).await.unwrap());
        }
        let runs = async |name| {
            let mut command = target.command(&["run", "--wait", "0s", name, "--", "true"]);
            command.output().await.unwrap().status.success()
        };
        let contend = async || {
            let rival = target.cold_client();
            let requests = kinds.iter().map(async |kind| {
                let call = kind.rival().call(&rival, &format!("{kind:?}"));
                let is_granted = call.acquire(Wait::No).await.is_ok();
                assert!(
                    !is_granted,
                    "two holders of {kind:?}; {self:?} for {seconds} s"
                );
            });
            let (has_run, ..) = tokio::join!(runs("Plain"), join_all(requests), sleep(SECOND / 20));
            assert!(
                !has_run,
                "the job ran beside a holder; {self:?} for {seconds} s"
            );
        };
        let incident = async {
            self.restart(&mut server, &proxy, seconds).await;
            while !runs("free").await {
                sleep(SECOND / 10).await;
            }
        };
        tokio::select! {
            () = finished(incident) => contend().await,
            () = async { loop { contend().await } } => {}
        }
        for lock in held {
            assert_eq!(lock.lease().loss(), None, "{self:?} for {seconds} s");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s13_a_server_that_starts_slowly_gives_no_held_lock_to_a_new_process() {
    use Startup::*;
    for seconds in 1..=6 {
        let startups = [Unreachable, Stopped, Loading, AwaitsReplica];
        join_all(startups.map(|startup| startup.keeps_holders_alone(seconds))).await;
    }
}
