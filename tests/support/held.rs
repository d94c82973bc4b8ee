//! A held lock of any kind.

use std::error::Error;

use redquorum::{Guard, Guards, HoldError, Leadership, LeaseHandle};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// Dropping it gives the lock up.
#[derive(Debug)]
pub enum Held {
    One(Guard),
    Several(Guards),
    Leader(Leadership),
    /// A section that runs in `task` until `end` is dropped.
    Section {
        lease: LeaseHandle,
        end: oneshot::Sender<()>,
        task: JoinSet<Result<bool, HoldError>>,
    },
}

impl Held {
    /// The lease of all its locks together.
    pub fn lease(&self) -> LeaseHandle {
        match self {
            Self::One(guard) => guard.lease(),
            Self::Several(guards) => guards.lease(),
            Self::Leader(leadership) => leadership.lease(),
            Self::Section { lease, .. } => lease.clone(),
        }
    }

    /// Panics for a section, which has none.
    pub fn guards(&self) -> &[Guard] {
        match self {
            Self::One(guard) => std::slice::from_ref(guard),
            Self::Several(guards) => guards,
            Self::Leader(leadership) => std::slice::from_ref(leadership),
            Self::Section { .. } => panic!("a section has no guard"),
        }
    }

    /// The error is a `ReleaseError`, or the `HoldError` of a section.
    pub async fn release(self) -> Result<(), Box<dyn Error + Send + Sync>> {
        match self {
            Self::One(guard) => guard.release().await.map(drop)?,
            Self::Several(guards) => guards.release().await?,
            Self::Leader(leadership) => leadership.resign().await?,
            Self::Section { end, task, .. } => {
                drop(end);
                task.join_all().await.remove(0)?;
            }
        }
        Ok(())
    }
}
