//! The flags of `unlock` that choose among holders.

use std::collections::BTreeSet;

use clap::Args;
use redquorum::{HolderInfo, LockInfo};

use crate::exit::Exit;
use crate::locks::holders;
use crate::locks::text::{label, short_id};
use crate::name::Name;
use crate::output::escape;

/// Limits an error message, because each of a thousand containers may have the same pid.
const HOSTS_SHOWN: usize = 5;

#[derive(Args)]
pub struct HolderFilter {
    /// Remove only the holders with this label or token, or the id that `top` shows.
    #[arg(long)]
    holder: Option<String>,
    /// Remove only the holders on this host, as `who` shows it. Without a name, from all locks.
    #[arg(long)]
    host: Option<String>,
    /// Remove only the holders in this process. Without a name, from all locks. If several hosts
    /// have such a holder, --host is needed too.
    #[arg(long)]
    pid: Option<u32>,
}

impl HolderFilter {
    /// Refuses an empty name, host or holder, which an unset variable of a shell would give.
    pub fn check(&self, name: Option<&Name>) -> Result<(), Exit> {
        let given = [
            ("name", name.map(Name::as_bytes)),
            ("host", self.host.as_deref().map(str::as_bytes)),
            ("holder", self.holder.as_deref().map(str::as_bytes)),
        ];
        match given.into_iter().find(|(_, text)| *text == Some(b"")) {
            Some((what, _)) => Err(Exit::Usage(format!(
                "the {what} is empty; give it as `list` shows it; nothing was removed"
            ))),
            None => Ok(()),
        }
    }

    /// Keeps the holders that match all flags, and the locks that have such a holder.
    pub fn apply(&self, locks: &mut Vec<LockInfo>) -> Result<(), Exit> {
        locks.retain_mut(|lock| {
            lock.holders.retain(|holder| self.matches(holder));
            !lock.holders.is_empty()
        });
        let origins = holders(locks).flat_map(|holder| &holder.origin);
        let hosts = BTreeSet::from_iter(origins.map(|origin| &*origin.host));
        let Some(pid) = self.pid.filter(|_| hosts.len() > 1) else {
            return Ok(());
        };
        let count = hosts.len();
        let shown = Vec::from_iter(hosts.into_iter().take(HOSTS_SHOWN)).join(", ");
        Err(Exit::Usage(format!(
            "{count} hosts have a holder with the pid {pid}, such as {shown}; add --host; nothing \
             was removed"
        )))
    }

    fn matches(&self, holder: &HolderInfo) -> bool {
        let origin = holder.origin.as_ref();
        let has_name = |name: &str| is_called(holder, name);
        let has_host = |host: &str| origin.is_some_and(|origin| origin.host == host);
        let has_pid = |pid: u32| origin.is_some_and(|origin| origin.pid == pid);
        self.holder.as_deref().is_none_or(has_name)
            && self.host.as_deref().is_none_or(has_host)
            && self.pid.is_none_or(has_pid)
    }

    /// The error if the lock has holders, but none matches.
    pub fn refuse_as_no_holder_of(&self, lock: &Name) -> Exit {
        let parts = [
            self.holder.as_ref().map(|holder| format!("{holder:?}")),
            self.pid.map(|pid| format!("pid {pid}")),
            self.host.as_ref().map(|host| format!("host {host:?}")),
        ];
        let wanted = Vec::from_iter(parts.into_iter().flatten()).join(" with ");
        let remedy = match self.holder.as_deref().map(str::parse::<u32>) {
            Some(Ok(_)) => "; for a process, use --pid",
            _ => "",
        };
        Exit::Usage(format!(
            "{wanted} is not a holder of {lock:?}{remedy}; nothing was removed"
        ))
    }
}

/// Whether `text` is a holder's label or token, as it is stored or as the command prints it.
fn is_called(holder: &HolderInfo, text: &str) -> bool {
    let label = label(holder);
    [label, &escape(label), &holder.token].contains(&text)
        || short_id(holder).is_some_and(|id| id == text)
}
