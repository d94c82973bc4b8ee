//! A server's role, and the writes that it refuses because of that.

use std::collections::BTreeMap;

use super::super::frame::Reply;
use super::super::store::Entry;
use super::Server;

const WRITES: [&str; 8] = [
    "SET",
    "DEL",
    "PEXPIRE",
    "PEXPIREAT",
    "HINCRBY",
    "ZADD",
    "ZREM",
    "ZREMRANGEBYSCORE",
];

pub(crate) struct Replication {
    /// `master_replid`: new in each process, and after each promotion.
    id: String,
    pub(crate) is_replica: bool,
    /// It was a replica before.
    pub(crate) is_promoted: bool,
    /// Those that are in sync with it.
    pub(crate) replicas: u32,
}

impl Replication {
    pub(super) fn new(id: String) -> Self {
        Self {
            id,
            is_replica: false,
            is_promoted: false,
            replicas: 0,
        }
    }
}

impl Server {
    /// `REPLICAOF NO ONE`.
    pub(crate) fn promote(&mut self, id: String) {
        self.replication = Replication {
            is_promoted: true,
            ..Replication::new(id)
        };
    }

    /// Takes a primary's keys in place of its own, and notifies the clients that track those that change.
    pub(crate) fn replace_keys(&mut self, mut keys: BTreeMap<Vec<u8>, Entry>, now: u64) {
        let own = self.store.living(now).map(|(key, _)| key.clone());
        for key in own
            .filter(|key| !keys.contains_key(key))
            .collect::<Vec<_>>()
        {
            self.store.remove(&key);
            self.changed(&key, None);
        }
        keys.retain(|key, entry| self.store.get(key, now) != Some(entry));
        for (key, entry) in keys {
            self.store.set(&key, entry);
            self.changed(&key, None);
        }
    }

    /// A script runs until its first write, so one that only reads is not refused.
    pub(super) fn refusal(&self, command: &str) -> Option<Reply> {
        let error = if self.replication.is_replica {
            "READONLY You can't write against a read only replica."
        } else if self.options.needs_replica && self.replication.replicas == 0 {
            "NOREPLICAS Not enough good replicas to write."
        } else {
            return None;
        };
        WRITES.contains(&command).then(|| Reply::error(error))
    }

    pub(super) fn replication_info(&self) -> String {
        let Replication {
            id,
            is_replica,
            is_promoted,
            replicas,
        } = &self.replication;
        let role = if *is_replica { "slave" } else { "master" };
        let previous_id = if *is_promoted { "its-master" } else { "0000" };
        let mut info = format!(
            "role:{role}\r\nconnected_slaves:{replicas}\r\nmaster_replid:{id}\r\n\
             master_replid2:{previous_id}\r\nrepl_backlog_active:{}\r\n",
            u8::from(self.options.followed),
        );
        if self.options.needs_replica {
            info += &format!("min_slaves_good_slaves:{replicas}\r\n");
        }
        info
    }
}
