//! Reads processes from `/proc`. Without it, there seem to be none.

use std::fs;

use nix::unistd::Pid;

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
    /// Reads proc_pid_stat(5). Field 2, the name in parentheses, may contain any character, so the
    /// fields are counted from field 3.
    pub fn read(pid: Pid) -> Option<Self> {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        let fields: Vec<_> = stat.rsplit_once(") ")?.1.split(' ').collect();
        let field = |number: usize| fields.get(number - 3).copied();
        let (state, threads) = (field(3)?, field(20)?);
        Some(Self {
            pid,
            group: Pid::from_raw(field(5)?.parse().ok()?),
            session: Pid::from_raw(field(6)?.parse().ok()?),
            started: field(22)?.parse().ok()?,
            // The state is that of the main thread, which may exit before the others.
            is_zombie: state == "Z" && threads == "1",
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
    match fs::read(format!("/proc/{pid}/comm")) {
        Ok(name) => format!("{pid} ({})", String::from_utf8_lossy(&name).trim_end()),
        Err(_) => pid.to_string(),
    }
}
