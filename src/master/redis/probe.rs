//! Commands that change nothing, and that a server refuses whenever it would refuse a lock.

use ::redis::{Cmd, cmd};

/// A key that never exists. It is under the prefix, so ACLs allow it, and reserved, so no lock has it.
pub(super) fn key(prefix: &[u8]) -> Vec<u8> {
    [prefix, b"{none}:since"].concat()
}

/// Refused by a cluster node that does not serve the prefix's slot. It is a write, because a node that is cut off may
/// still allow reads.
pub(super) fn ownership(prefix: &[u8]) -> Cmd {
    cmd("DEL").arg(key(prefix)).take()
}

/// Also refused by a server that is out of memory, lacks replicas or can't persist. Unless the prefix has a hash tag,
/// each `number` probes another slot.
pub(super) fn write(prefix: &[u8], number: usize) -> Cmd {
    let key = [prefix, format!("{{none{number}}}:since").as_bytes()].concat();
    cmd("SET").arg(key).arg(0).arg("XX").take()
}
