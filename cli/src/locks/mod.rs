//! The subcommands [`who`], [`list`] and [`unlock`]. They format locks with [`text`] and [`json`].

mod cluster;
mod json;
mod last_runs;
mod list;
mod markers;
mod missing;
mod progress;
mod text;
mod time;
mod unlock;
mod who;

use std::time::Duration;

use redquorum::{HolderInfo, LockInfo, Redlock};

pub use self::cluster::refuse_cluster_nodes;
pub use self::list::List;
pub use self::missing::{describe_missing_masters, missing_json};
pub use self::text::{FOREIGN, holder_names, master_faults, process, short_id};
pub use self::time::age;
pub use self::unlock::Unlock;
pub use self::who::Who;
use crate::output::Output;
use crate::settings::Settings;

/// What each of these subcommands works with, beside its own flags.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub redlock: &'a Redlock,
    pub settings: &'a Settings,
    pub output: Output,
}

fn holders(locks: &[LockInfo]) -> impl Iterator<Item = &HolderInfo> {
    locks.iter().flat_map(|lock| &lock.holders)
}

fn time_left(lock: &LockInfo) -> Duration {
    let remaining = lock.holders.iter().map(|holder| holder.remaining);
    remaining.max().unwrap_or_default()
}
