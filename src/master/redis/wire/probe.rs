//! Commands that change nothing, and that a server refuses whenever it would refuse a lock.

use ::redis::{Cmd, cmd};

use super::permissions::COUNTERS;
use super::script::RELEASE;
use crate::format::key;

/// Refused by a cluster node that does not serve the prefix's slot. It is a write, because a node that is cut off may
/// still allow reads.
pub(crate) fn ownership(prefix: &[u8]) -> Cmd {
    cmd("DEL").arg(key::probe(prefix, 0)).take()
}

/// Also refused by a server that is out of memory, lacks replicas or can't persist. Unless the prefix has a hash tag,
/// each `number` probes another slot.
pub(crate) fn write(prefix: &[u8], number: usize) -> Cmd {
    cmd("SET")
        .arg(key::probe(prefix, number))
        .arg(0)
        .arg("XX")
        .take()
}

/// Refused if the ACL lacks a command that extends or releases a lock.
pub(crate) fn upkeep(prefix: &[u8]) -> Cmd {
    let script = "redis.call('GET', KEYS[1]) redis.call('PEXPIRE', KEYS[1], 1) return redis.call('DEL', KEYS[1])";
    cmd("EVAL")
        .arg(script)
        .arg(1)
        .arg(key::probe(prefix, 0))
        .take()
}

/// Refused if the ACL allows scripts only in full.
pub(crate) fn release_by_hash(prefix: &[u8]) -> Cmd {
    Cmd::new()
        .arg((RELEASE.call(false), 1, key::probe(prefix, 0), "none"))
        .take()
}

/// Refused if the ACL forbids a script with a lock and its counter, or reading the counter. The
/// reply is 0 if it forbids updating the counter.
pub(crate) fn access(keys: &[Vec<u8>; 2]) -> Cmd {
    let script = include_str!("../../scripts/counter_access.lua");
    cmd("EVAL")
        .arg((script, 2, &keys[0], &keys[1], COUNTERS))
        .take()
}

/// Refused by a sharded server, unless the prefix has a hash tag.
pub(crate) fn two_slots(prefix: &[u8]) -> Cmd {
    cmd("DEL")
        .arg(key::probe(prefix, 0))
        .arg(key::probe(prefix, 1))
        .take()
}
