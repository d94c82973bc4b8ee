//! Checks at the start that the host's limits allow enough open files and threads, and names any
//! limit that is too low. A later shortage would be hard to report: tokio panics without a
//! descriptor for its signals, and a master that can't get a socket seems to be down.

use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Mutex;
use std::{fmt, io, thread};

use redquorum::{Config, Redlock};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

/// The descriptors that each tokio runtime opens, for polling and for signals.
const RUNTIME_FILES: usize = 4;

/// The socket pair for signals, which the first runtime creates.
const SIGNAL_FILES: usize = 2;

/// The terminal, and the pipes to the processes that start a job.
const JOB_FILES: usize = 8;

/// The most sentinels or cluster nodes that the library discovers besides the configured ones.
const LEARNED_NODES: usize = 16;

/// One thread for the library's runtime, and one for its log.
const LIBRARY_THREADS: usize = 2;

const TLS_SCHEMES: [&str; 2] = ["rediss://", "valkeys://"];

/// The watchdog, the leader of the job's process group, and the program.
const JOB_PROCESSES: usize = 3;

/// The system has refused a descriptor, a thread or a process.
#[derive(Debug, thiserror::Error)]
pub struct Shortage(#[from] pub io::Error);

impl Shortage {
    /// Whether a limit of the host has caused this error.
    pub fn is_cause_of(error: &io::Error) -> bool {
        matches!(
            Errno::from_io_error(error),
            Some(Errno::MFILE | Errno::NFILE | Errno::AGAIN)
        )
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Errno::from_io_error(&self.0) {
            Some(Errno::MFILE) => {
                let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
                write!(
                    f,
                    "the limit of {limit} open files is too low: raise it with `ulimit -n`"
                )
            }
            Some(Errno::NFILE) => f.write_str(
                "the host's limit on open files is reached: raise it, on Linux with `sysctl fs.file-max`",
            ),
            // The system gives the same error if there is no room for a thread's stack.
            Some(Errno::AGAIN) if getrlimit(Resource::As).current.is_some() => f.write_str(
                "a limit on memory, or on processes and threads, is reached: raise it with `ulimit -v` or `ulimit -u`, or raise the container's pids limit",
            ),
            Some(Errno::AGAIN) => f.write_str(
                "the limit on processes and threads is reached: raise it with `ulimit -u`, or raise the container's pids limit",
            ),
            _ => write!(f, "the system refused a thread or a file: {}", self.0),
        }
    }
}

/// Must be called before the first runtime is built. The check includes the library's runtime,
/// whose descriptors are free for reading the settings until that runtime starts.
pub fn check_for_runtime() -> Result<(), Shortage> {
    check_files(2 * RUNTIME_FILES + SIGNAL_FILES)
}

/// Must be called before the client's first request.
pub fn check_for_client(redlock: &Redlock, config: &Config) -> Result<(), Shortage> {
    check_files(client_files(redlock, config))?;
    check_threads(client_threads(redlock, config))
}

/// Like [`check_for_client`], with room for a job. A host that can't start the job should not take
/// the lock, because other hosts may skip the job meanwhile.
pub fn check_for_job(redlock: &Redlock, config: &Config) -> Result<(), Shortage> {
    check_files(client_files(redlock, config) + JOB_FILES)?;
    check_threads(client_threads(redlock, config) + JOB_PROCESSES)
}

/// Counts the descriptors for the library's runtime and for a connection to each server. A failover
/// adds a second connection to each master, and a connection to each discovered node.
fn client_files(redlock: &Redlock, config: &Config) -> usize {
    let groups = config.sentinel.len() + usize::from(config.cluster.is_some());
    let for_failover = redlock.addresses().count() + groups * LEARNED_NODES;
    RUNTIME_FILES + count_servers(redlock, config) + for_failover
}

/// Counts a thread for each server if DNS or TLS is used, because a lookup or handshake keeps its
/// thread while the server hangs. Otherwise one thread is enough, to read the password file.
fn client_threads(redlock: &Redlock, config: &Config) -> usize {
    let urls = config.masters.concat().to_lowercase();
    let has_tls = TLS_SCHEMES.iter().any(|scheme| urls.contains(scheme));
    let mut addresses = redlock.addresses();
    let may_have_names = addresses.any(|address| address.parse::<SocketAddr>().is_err());
    if has_tls || may_have_names {
        LIBRARY_THREADS + count_servers(redlock, config)
    } else {
        LIBRARY_THREADS + 1
    }
}

/// The masters, and the listed sentinels and cluster nodes.
fn count_servers(redlock: &Redlock, config: &Config) -> usize {
    let sentinels = config.sentinel.iter().flat_map(|group| &group.sentinels);
    let nodes = config.cluster.iter().flat_map(|cluster| &cluster.nodes);
    redlock.addresses().count() + sentinels.chain(nodes).count()
}

/// Really opens `count` descriptors, because the limit does not say how many are already in use.
fn check_files(count: usize) -> Result<(), Shortage> {
    let mut open = Vec::new();
    for _ in 0..count {
        open.push(io::stdin().as_fd().try_clone_to_owned()?);
    }
    Ok(())
}

/// Really starts `count` threads, because other processes count against the same limits. On Linux,
/// threads and processes share these limits, so a thread can stand in for a process.
fn check_threads(count: usize) -> Result<(), Shortage> {
    let gate = Mutex::new(());
    thread::scope(|scope| {
        // Each thread waits for this mutex, so all threads are alive at the same time.
        let closed = gate.lock();
        let mut threads = Vec::new();
        for _ in 0..count {
            threads.push(thread::Builder::new().spawn_scoped(scope, || drop(gate.lock()))?);
        }
        drop(closed);
        // The scope alone would not wait until the threads have exited.
        for thread in threads {
            thread.join().expect("the thread only waits");
        }
        Ok(())
    })
}
