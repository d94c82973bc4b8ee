//! Reads processes from `/proc`. Without it, there seem to be none.

use std::fs;

use nix::unistd::Pid;
use procfs_core::FromRead;
use procfs_core::process::Stat;

#[derive(Clone, Copy, PartialEq)]
pub struct Process {
    pub pid: Pid,
    pub group: Pid,
    pub session: Pid,
    /// The start time in clock ticks since boot, which distinguishes processes with the same pid.
    pub started: u64,
    /// All its threads have exited, but its parent has not reaped it.
    pub is_zombie: bool,
}

impl Process {
    pub fn read(pid: Pid) -> Option<Self> {
        let stat = read_stat(pid)?;
        Some(Self {
            pid,
            group: Pid::from_raw(stat.pgrp),
            session: Pid::from_raw(stat.session),
            started: stat.starttime,
            // The state is that of the main thread, which may exit before the others.
            is_zombie: stat.state == 'Z' && stat.num_threads == 1,
        })
    }

    pub fn all() -> impl Iterator<Item = Self> {
        let entries = fs::read_dir("/proc").into_iter().flatten();
        let pids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        pids.map(Pid::from_raw).filter_map(Self::read)
    }

    pub fn reread(self) -> Option<Self> {
        Self::read(self.pid).filter(|now| now.started == self.started)
    }

    pub fn children(&self) -> Vec<Self> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.pid))
            .into_iter()
            .flatten();
        let list: String = threads
            .filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("children")).ok())
            .collect();
        let pids = list.split_whitespace().filter_map(|pid| pid.parse().ok());
        pids.map(Pid::from_raw).filter_map(Self::read).collect()
    }
}

/// The pid for a message, with the program's name if that is known.
pub fn describe(pid: Pid) -> String {
    match read_stat(pid) {
        Some(stat) => format!("{pid} ({})", stat.comm),
        None => pid.to_string(),
    }
}

fn read_stat(pid: Pid) -> Option<Stat> {
    Stat::from_file(format!("/proc/{pid}/stat")).ok()
}
