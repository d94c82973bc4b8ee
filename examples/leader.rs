//! Leader election. Start several of these, then kill the leader or press Ctrl-C in its terminal.
//!
//!     REDQUORUM_MASTERS=redis://127.0.0.1:6379 cargo run --example leader -- node-1:8080

use std::time::Duration;

use redquorum::{Election, Leadership, LockError, Redlock};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let name = std::env::args().nth(1).ok_or("usage: leader NAME")?;
    let redlock = Redlock::builder()
        .masters(std::env::var("REDQUORUM_MASTERS")?.split(','))
        .key_prefix("lock:")
        .restart_quarantine(false) // only to try it on a new server: remove it in production
        .owner(name)
        .build()?;
    let election = redlock
        .election("scheduler")
        .heartbeat(Duration::from_secs(5));
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = terminate.recv() => {}
        interrupted = tokio::signal::ctrl_c() => interrupted?,
        failed = stand(&election) => failed?,
        () = observe(&election) => {}
    }
    // The leadership was dropped. Wait for its release, so that the successor need not wait for the TTL.
    redlock.shutdown(Duration::from_secs(5)).await?;
    Ok(())
}

async fn stand(election: &Election) -> Result<(), LockError> {
    loop {
        let leadership = election.campaign().await?;
        tokio::select! {
            biased; // after a pause, notice the loss before doing more work
            () = leadership.expiring(Duration::from_secs(3)) => match leadership.loss() {
                Some(reason) => println!("no longer leading: {reason}"),
                None => println!("no longer leading: the lease is about to end"),
            },
            () = schedule(&leadership) => {}
        }
    }
}

async fn schedule(leadership: &Leadership) {
    loop {
        println!("scheduling in term {}", leadership.term());
        leadership.beat(); // a leader that hangs is replaced
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn observe(election: &Election) {
    let mut watch = election.watch();
    loop {
        let leader = watch.changed().await.and_then(|leader| leader.owner);
        println!("leader: {}", leader.as_deref().unwrap_or("none"));
    }
}
