//! A server's role, and the writes that it refuses because of that.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Server;
use super::resp::Reply;
use super::store::Entry;
use crate::engine::clock::now;

/// For how long a primary lists a replica from which it hears nothing.
const REPL_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) const WRITES: [&str; 9] = [
    "SET",
    "DEL",
    "PEXPIRE",
    "PEXPIREAT",
    "PERSIST",
    "HINCRBY",
    "ZADD",
    "ZREM",
    "ZREMRANGEBYSCORE",
];

pub(crate) struct Replication {
    /// `master_replid`: new in each process, and after each promotion. A replica has that of its
    /// primary.
    pub(crate) id: String,
    /// The id before that and the offset at which it ended, after a promotion or a partial resync.
    pub(crate) previous: Option<(String, u64)>,
    pub(crate) is_replica: bool,
    /// `replica-read-only no`.
    pub(crate) is_writable: bool,
    /// Those that are in sync with it.
    pub(crate) replicas: u32,
    /// When it last heard from each replica that has left without closing its connection.
    pub(crate) silent_replicas: Vec<Duration>,
    /// The port of its first replica. The others have the next ones.
    pub(crate) replica_port: usize,
    /// `INFO` has only the number of replicas, and no line for each.
    pub(crate) hides_lag: bool,
    /// A planted fault: it says that it is read-only.
    pub(crate) hides_writable: bool,
    /// A planted fault: `INFO` shows a time that is this many milliseconds behind its clock.
    pub(crate) hidden_lead: u64,
}

impl Replication {
    pub(super) fn new(id: String) -> Self {
        Self {
            id,
            previous: None,
            is_replica: false,
            is_writable: false,
            replicas: 0,
            silent_replicas: Vec::new(),
            replica_port: 6379,
            hides_lag: false,
            hides_writable: false,
            hidden_lead: 0,
        }
    }

    /// The `lag` of each listed replica. That is a difference of whole seconds, and a healthy
    /// replica acknowledges once a second.
    fn lags(&self) -> Vec<u64> {
        let healthy = (0..self.replicas).map(|_| u64::from(now().subsec_millis() < 500));
        let listed = self
            .silent_replicas
            .iter()
            .filter(|heard| now() < **heard + REPL_TIMEOUT);
        healthy
            .chain(listed.map(|heard| now().as_secs() - heard.as_secs()))
            .collect()
    }
}

impl Server {
    /// `REPLICAOF NO ONE`, on a replica of the primary with the id `previous.0`.
    pub(crate) fn promote(&mut self, id: String, previous: (String, u64)) {
        self.replication = Replication {
            previous: Some(previous),
            ..Replication::new(id)
        };
    }

    /// Takes a primary's keys in place of its own, and notifies the clients that track those that
    /// change.
    pub(crate) fn replace_keys(&mut self, mut keys: BTreeMap<Vec<u8>, Entry>, now: u64) {
        let own = self.store.present(now).map(|(key, _)| key.clone());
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
        let error = if self.replication.is_replica && !self.replication.is_writable {
            "READONLY You can't write against a read only replica."
        } else if self.options.needs_replica && self.replication.replicas == 0 {
            "NOREPLICAS Not enough good replicas to write."
        } else {
            return self.memory_refusal(command);
        };
        WRITES.contains(&command).then(|| Reply::error(error))
    }

    pub(super) fn replication_info(&self) -> String {
        if self
            .options
            .facade
            .is_some_and(|facade| !facade.shows_replication)
        {
            return "role:master\r\nconnected_slaves:0\r\n".into();
        }
        let state = &self.replication;
        let Replication { id, replicas, .. } = state;
        let role = if state.is_replica { "slave" } else { "master" };
        let (previous_id, offset) = match &state.previous {
            Some((id, offset)) => (&**id, *offset as i64),
            None => ("0000", -1),
        };
        let lags = state.lags();
        let listed = lags.len();
        let mut info = format!(
            "role:{role}\r\nconnected_slaves:{listed}\r\nmaster_replid:{id}\r\n\
             master_replid2:{previous_id}\r\nsecond_repl_offset:{offset}\r\nrepl_backlog_active:{}\r\n",
            u8::from(self.options.followed),
        );
        for (number, lag) in lags.iter().enumerate().filter(|_| !state.hides_lag) {
            let port = state.replica_port + number;
            info += &format!("slave{number}:ip=replica,port={port},state=online,lag={lag}\r\n");
        }
        if state.is_replica {
            let is_read_only = !state.is_writable || state.hides_writable;
            info += &format!("slave_read_only:{}\r\n", u8::from(is_read_only));
        }
        if self.options.needs_replica {
            info += &format!("min_slaves_good_slaves:{replicas}\r\n");
        }
        info
    }
}
