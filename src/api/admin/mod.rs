//! For operators: list the locks on the masters, and free one by force.

mod grace;
mod info;
mod list;
pub mod overview;
mod reader;
mod runs;
mod scan;
mod unlock;

pub use self::info::{AdminError, HolderInfo, HolderState, LockInfo, LockKind, Origin};
pub use self::runs::{LastRuns, RunInfo};
