//! Finds and signals all processes of a job. These are the job's process group and, on Linux, the
//! descendants that have left the group, as `timeout` and `setsid` do.

use std::collections::BTreeSet;
use std::fs;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::{Pid, getpid};

pub struct ProcessTree {
    /// The ids of the job's process groups: first the program's pid, then the group in which `run`
    /// started the program. The first group exists only if the program has made itself the leader
    /// of a new group, as `timeout` and `setsid` do.
    process_groups: [Pid; 2],
    /// The `run` process, which adopts the job's orphans. `None` without a usable `/proc`.
    supervisor: Option<Process>,
    /// The watchdog is a child of the supervisor, but does not belong to the job. `refresh` needs
    /// its pid to skip it.
    watchdog: Pid,
    /// The job's processes, as `refresh` last found them. If the supervisor is killed, they get
    /// another parent, and can no longer be found among its descendants. The watchdog then needs
    /// this list to kill those that have left the groups.
    known: Vec<Process>,
}

impl ProcessTree {
    pub fn new(supervisor: Pid, watchdog: Pid, program: Pid, group: Pid) -> Self {
        // A /proc mounted for another pid namespace describes unrelated processes.
        let is_ours =
            fs::read_link("/proc/self").is_ok_and(|pid| pid.as_os_str() == &*getpid().to_string());
        Self {
            process_groups: [program, group],
            supervisor: Process::read(supervisor).filter(|_| is_ours),
            watchdog,
            known: Vec::new(),
        }
    }

    /// Looks for new descendants and forgets those that have exited.
    pub fn refresh(&mut self) {
        let mut to_visit: Vec<_> = self.known.drain(..).filter_map(Process::reread).collect();
        if let Some(supervisor) = self.supervisor.and_then(Process::reread) {
            // Skip children that are older than the watchdog. After `logger & exec redquorum run
            // …`, the supervisor has a child that is not part of the job.
            let since = Process::read(self.watchdog).map_or(0, |watchdog| watchdog.started);
            to_visit.extend(supervisor.children().into_iter().filter(|child| {
                child.pid != self.watchdog
                    && child.group != supervisor.group
                    && child.started >= since
            }));
        }
        let mut seen = BTreeSet::new();
        while let Some(process) = to_visit.pop() {
            if seen.insert(process.pid) {
                to_visit.extend(process.children());
                self.known.push(process);
            }
        }
    }

    /// Sends the signal once to each process. Errors are ignored, because `survivors` shows them.
    pub fn signal(&mut self, signal: Signal) {
        self.signal_outside_group(signal);
        for group in self.process_groups {
            let _ = killpg(group, signal);
        }
    }

    /// Sends the signal to the descendants that a signal to the process group misses.
    pub fn signal_outside_group(&mut self, signal: Signal) {
        self.refresh();
        for process in self
            .known
            .iter()
            .filter(|process| !self.process_groups.contains(&process.group))
        {
            let _ = kill(process.pid, signal);
        }
    }

    /// The processes that still exist. Without `/proc`, the program's pid stands for its group.
    pub fn survivors(&mut self) -> Vec<Pid> {
        self.refresh();
        if self.known.is_empty()
            && self
                .process_groups
                .iter()
                .any(|group| killpg(*group, None) != Err(Errno::ESRCH))
        {
            return vec![self.process_groups[0]];
        }
        self.known.iter().map(|process| process.pid).collect()
    }
}

#[derive(Clone, Copy)]
struct Process {
    pid: Pid,
    group: Pid,
    /// The start time in clock ticks since boot, which distinguishes processes with the same pid.
    started: u64,
}

impl Process {
    /// Reads fields 5 and 22 of proc_pid_stat(5). Field 2, the name in parentheses, may contain any
    /// character, so the fields are counted from field 3.
    fn read(pid: Pid) -> Option<Self> {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        let fields: Vec<_> = stat.rsplit_once(") ")?.1.split(' ').collect();
        Some(Self {
            pid,
            group: Pid::from_raw(fields.get(5 - 3)?.parse().ok()?),
            started: fields.get(22 - 3)?.parse().ok()?,
        })
    }

    fn reread(self) -> Option<Self> {
        Self::read(self.pid).filter(|now| now.started == self.started)
    }

    fn children(&self) -> Vec<Self> {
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
