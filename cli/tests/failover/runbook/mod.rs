//! The procedures of `docs/runbook.md`, on servers with the settings that the manual advises.

mod page;
mod procedures;
// It needs bash 5 and `timeout`, which macOS lacks.
#[cfg(target_os = "linux")]
mod switchover_script;

use crate::support::program::Program;
use crate::support::sentinels::Group;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The settings for any server.
const ADVISED: &[&str] = &["--maxmemory-policy", "noeviction", "--appendonly", "yes"];

/// Also makes a primary need half of its replicas, rounded up.
fn advised_with(replicas: usize) -> Vec<&'static str> {
    let half = ["0", "1", "2"][replicas.div_ceil(2)];
    let needed = [
        "--min-replicas-max-lag",
        "3",
        "--min-replicas-to-write",
        half,
    ];
    [ADVISED, &needed].concat()
}

/// A group whose sentinels are as quick as `status` advises.
async fn advised_group(program: &Program, replicas: usize) -> Group {
    let group = Group::start_as(program, replicas, &advised_with(replicas)).await;
    group.set("down-after-milliseconds 1000").await;
    group
}
