//! Finds and signals all processes of a job. These are the job's process group and, on Linux, the
//! descendants that have left the group, as `timeout` and `setsid` do.

use std::collections::BTreeSet;
use std::fs;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::{Pid, getpid};

use super::process::Process;

pub struct ProcessTree {
    /// The ids of the job's process groups: first the program's pid, then the group in which `run`
    /// started the program. The first group exists only if the program has made itself the leader
    /// of a new group, as `timeout` and `setsid` do. `refresh` drops an id that is no longer in
    /// use, because an unrelated process may get it.
    process_groups: Vec<Pid>,
    /// The sessions in which the program may have run: its own, and the supervisor's.
    sessions: Vec<Pid>,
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
        let supervisor = Process::read(supervisor).filter(|_| is_ours);
        let session = supervisor.map(|supervisor| supervisor.session);
        Self {
            process_groups: vec![program, group],
            sessions: [program].into_iter().chain(session).collect(),
            supervisor,
            watchdog,
            known: Vec::new(),
        }
    }

    /// Looks for new descendants and forgets those that have exited.
    pub fn refresh(&mut self) {
        self.process_groups
            .retain(|id| kill(*id, None) != Err(Errno::ESRCH) || has_members(*id));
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
        self.signal_groups(signal);
    }

    /// Sends the signal to the job's process groups, which needs no scan.
    pub fn signal_groups(&self, signal: Signal) {
        for &group in &self.process_groups {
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

    /// The processes that are still running.
    pub fn survivors(&mut self) -> Vec<Pid> {
        self.running(|_, _| true)
    }

    /// Whether any process is still running in one of the program's sessions.
    pub fn runs_in_session(&mut self) -> bool {
        let pids = self.running(|tree, process| tree.sessions.contains(&process.session));
        !pids.is_empty()
    }

    /// The running processes among those that `counts` accepts. If `/proc` does not show a group's
    /// members, the group's id stands for them.
    fn running(&mut self, counts: impl Fn(&Self, &Process) -> bool) -> Vec<Pid> {
        let mut found = self.scan(&counts);
        if found.is_empty() {
            return self.existing_groups().collect();
        }
        if found.iter().all(|process| process.is_zombie) {
            // A process that forks and exits during a scan hides its child from that scan. So the
            // zombies count as ended only if a second scan finds nothing new.
            let zombies = std::mem::replace(&mut found, self.scan(&counts));
            found.retain(|process| !zombies.contains(process));
        } else {
            found.retain(|process| !process.is_zombie);
        }
        found.iter().map(|process| process.pid).collect()
    }

    /// The processes that `counts` accepts, including zombies.
    fn scan(&mut self, counts: impl Fn(&Self, &Process) -> bool) -> Vec<Process> {
        self.refresh();
        let mut found = self.known.clone();
        found.retain(|process| counts(self, process));
        // Some kernels list no children, or don't let the supervisor adopt orphans.
        let may_be_incomplete = found.iter().all(|process| process.is_zombie)
            && self.existing_groups().next().is_some();
        if may_be_incomplete && self.supervisor.is_some() {
            found.extend(Process::all().filter(|other| self.process_groups.contains(&other.group)));
        }
        found
    }

    /// The groups that have a member, which may be a zombie.
    fn existing_groups(&self) -> impl Iterator<Item = Pid> {
        let groups = self.process_groups.iter().copied();
        groups.filter(|group| has_members(*group))
    }
}

fn has_members(group: Pid) -> bool {
    killpg(group, None) != Err(Errno::ESRCH)
}
