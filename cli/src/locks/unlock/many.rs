//! `unlock` without a name: lists the locks, and removes the selected holders.

use futures::future::join_all;
use redquorum::overview::Markers;
use redquorum::{LockInfo, Redlock};
use serde_json::{Value, json};

use super::Unlock;
use crate::exit::Exit;
use crate::locks::json::lock_json;
use crate::locks::progress::ProgressLine;
use crate::locks::{Context, holders, refuse_cluster_nodes};
use crate::name::Name;

/// So many locks are freed at a time. More would delay the masters' other clients.
const AT_ONCE: usize = 256;

impl Unlock {
    pub(super) async fn unlock_many(&self, context: Context<'_>) -> Result<u8, Exit> {
        let mut locks = list(self.start_of_names()?, context).await?;
        self.filter.apply(&mut locks)?;
        let listed = Count::of(&locks);
        if !locks.is_empty() {
            let question = format!("Unlock {}?", listed.describe());
            self.confirm(&locks, &question, context.output)?;
        }
        let removed = remove(context.redlock, &locks).await?;
        let prefix = context.settings.prefix_in_effect();
        let line = match listed.holders - removed.holders {
            _ if locks.is_empty() => format!(
                "removed nothing: no holder matches (key prefix {prefix:?}); `redquorum list` shows all"
            ),
            0 => format!("removed {}", removed.describe()),
            gone => format!("removed {}; {gone} had gone meanwhile", removed.describe()),
        };
        let mut json = json!({ "key_prefix": prefix, "removed": removed.holders });
        if context.output.json {
            json["locks"] = locks.iter().map(lock_json).collect::<Value>();
        }
        context.output.result(json, [line]).map(|()| 0)
    }

    /// An empty text is refused even beside other flags, because it is probably an unset variable.
    fn start_of_names(&self) -> Result<&[u8], Exit> {
        match self.starts_with.as_ref().map(Name::as_bytes) {
            Some([]) => Err(Exit::Usage(
                "--starts-with is empty, and would match every lock; if you mean that, use --all; \
                 nothing was removed"
                    .to_owned(),
            )),
            start => Ok(start.unwrap_or_default()),
        }
    }
}

/// The locks whose names start so, without markers and without values that may be others' data.
async fn list(start: &[u8], context: Context<'_>) -> Result<Vec<LockInfo>, Exit> {
    context.redlock.check_name(start)?;
    let line = ProgressLine::new(context.output);
    let show = |progress| line.show(progress);
    let listing = context
        .redlock
        .overview(start, Markers::CountedByName, show);
    let (overview, masters) = tokio::join!(listing, context.redlock.masters());
    refuse_cluster_nodes(&masters)?;
    let mut locks = overview?.locks;
    for lock in &mut locks {
        lock.holders.retain(|holder| !holder.is_foreign());
    }
    Ok(locks)
}

/// Stops at the first error, because each further lock would wait for the same masters.
async fn remove(redlock: &Redlock, locks: &[LockInfo]) -> Result<Count, Exit> {
    let mut removed = Count::default();
    for batch in locks.chunks(AT_ONCE) {
        let results = join_all(batch.iter().map(|lock| redlock.unlock(lock))).await;
        for holders in results.iter().flatten().filter(|holders| **holders > 0) {
            removed.holders += holders;
            removed.locks += 1;
        }
        if let Some(error) = results.into_iter().find_map(Result::err) {
            return Err(Exit::Incomplete(removed.describe(), error));
        }
    }
    Ok(removed)
}

#[derive(Default)]
struct Count {
    holders: usize,
    locks: usize,
}

impl Count {
    fn of(locks: &[LockInfo]) -> Self {
        Self {
            holders: holders(locks).count(),
            locks: locks.len(),
        }
    }

    fn describe(&self) -> String {
        let counted = |count, noun| match count {
            1 => format!("1 {noun}"),
            _ => format!("{count} {noun}s"),
        };
        let holders = counted(self.holders, "holder");
        format!("{holders} of {}", counted(self.locks, "lock"))
    }
}
