//! One real `redis-server` as a child process.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use tempfile::TempDir;

use super::port::Port;
use super::program::Program;
use super::wait::{LIMIT, eventually};
use super::{files, inspect};

/// The arguments under which a server loses nothing when it is killed, so that it needs no
/// quarantine after a restart.
pub const DURABLE: &[&str] = &["--appendonly", "yes", "--appendfsync", "always"];

/// After 8.10, Redis starts a cluster node without TLS only if this is off. Older servers reject the
/// option. Our buses listen only on loopback.
const BUS_PROTECTION: &str = "--cluster-bus-port-protected-mode";

/// A real `redis-server` on a port of 127.0.0.1, which dies with this value, and with the process
/// that started it however that ends.
///
/// It keeps nothing on disk unless it is started with arguments that say so.
pub struct Server {
    program: Program,
    port: Port,
    args: Vec<String>,
    dir: TempDir,
    process: Option<Process>,
}

impl Server {
    /// Starts a server and waits until it answers.
    pub async fn start() -> Self {
        Self::start_with(&[]).await
    }

    /// Starts a server with further arguments, such as [`DURABLE`], and waits until it answers.
    pub async fn start_with(args: &[&str]) -> Self {
        Self::start_as(&Program::redis(), args).await
    }

    /// The same with another program.
    pub async fn start_as(program: &Program, args: &[&str]) -> Self {
        files::reserve();
        loop {
            let mut server = Self {
                program: program.clone(),
                port: Port::reserve(),
                args: args.iter().map(ToString::to_string).collect(),
                dir: tempfile::Builder::new()
                    .prefix("redquorum-")
                    .tempdir()
                    .expect("a directory"),
                process: None,
            };
            if server.boot().await.is_ok() {
                return server;
            }
        }
    }

    /// Of how many keys it keeps account, to tell clients when they change.
    pub async fn tracked_keys(&self) -> u64 {
        let tracked = self.info("stats", "tracking_total_keys").await;
        let tracked = tracked.and_then(|tracked| tracked.parse().ok());
        tracked.expect("a number of keys")
    }

    /// The URL, with the password if the server was given one.
    pub fn url(&self) -> String {
        let password = self
            .args
            .iter()
            .skip_while(|arg| *arg != "--requirepass")
            .nth(1);
        let login = password
            .map(|password| format!(":{password}@"))
            .unwrap_or_default();
        format!("redis://{login}{}", self.addr())
    }

    /// Default settings for this one master, except that it votes as soon as it has started.
    pub fn builder(&self) -> redquorum::Builder {
        super::builder().masters([self.url()])
    }

    /// The address.
    pub fn addr(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port.number()).into()
    }

    /// The id of the server's process.
    pub fn pid(&self) -> u32 {
        self.process.as_ref().expect("the server runs").child.id()
    }

    /// The directory in which the server works and keeps its append-only file.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The last lines that the server wrote.
    pub fn log_tail(&self) -> String {
        let log = std::fs::read_to_string(self.log_path()).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(20)..].join("\n")
    }

    /// Stops the process (`SIGSTOP`): connections stay open and nothing answers. Back when it
    /// stands still.
    pub fn stop(&mut self) {
        self.process.as_mut().expect("the server runs").stop();
    }

    /// Lets a stopped process go on (`SIGCONT`).
    pub fn cont(&mut self) {
        self.process.as_mut().expect("the server runs").cont();
    }

    /// Kills the process (`SIGKILL`), stopped or not, and waits for its end.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Kills the process, or else stops it.
    pub fn fail(&mut self, is_killed: bool) {
        if is_killed { self.kill() } else { self.stop() }
    }

    /// Restarts a server that was killed, and lets one go on that was stopped.
    pub async fn recover(&mut self) {
        match &mut self.process {
            Some(process) => process.cont(),
            None => self.restart().await,
        }
    }

    /// Ends the process as a service manager does (`SIGTERM`), and waits for its end.
    pub async fn shut_down(&mut self) {
        let mut process = self.process.take().expect("the server runs");
        kill_process(Pid::from_child(&process.child), Signal::TERM).expect("the process lives");
        eventually("the server has ended", async || process.has_ended()).await;
    }

    /// Starts the server again on its port, after killing it if it runs, and waits until it
    /// answers. It comes back empty unless it was started with arguments that make it keep data.
    pub async fn restart(&mut self) {
        self.kill();
        let start = Instant::now();
        while self.boot().await.is_err() {
            assert!(
                start.elapsed() < LIMIT,
                "port {} does not become free",
                self.port.number()
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Leaves the mark that a client with this key prefix would have left an hour ago, if the
    /// server is [`DURABLE`]: it had its data then.
    pub async fn mark_data(&self, prefix: &str) {
        let now = self.info("server", "server_time_usec").await;
        let now: u64 = now.and_then(|now| now.parse().ok()).expect("a time");
        let mut set = redis::cmd("SET");
        set.arg(format!("{prefix}{{data}}:since"));
        inspect::ask::<()>(&self.url(), set.arg(now - 3_600_000_000)).await;
    }

    /// Sends a command whose words are separated by spaces; `_` is a space within a word. Panics if
    /// it fails.
    pub async fn ask<T: redis::FromRedisValue>(&self, line: &str) -> T {
        let words: Vec<_> = line.split(' ').map(|word| word.replace('_', " ")).collect();
        inspect::ask(&self.url(), redis::Cmd::new().arg(words)).await
    }

    /// The same without the reply.
    pub async fn run(&self, line: &str) {
        self.ask(line).await
    }

    /// One field of what `INFO section` says.
    pub async fn info(&self, section: &str, field: &str) -> Option<String> {
        inspect::info(&self.url(), section, field).await
    }

    /// Makes this server a replica.
    pub async fn replicate(&self, primary: &Server) {
        let port = primary.addr().port();
        self.run(&format!("REPLICAOF 127.0.0.1 {port}")).await;
    }

    /// Makes this server a replica, and waits until it has the primary's data.
    pub async fn follow(&self, primary: &Server) {
        self.replicate(primary).await;
        eventually("the replica has synced", async || {
            let link = self.info("replication", "master_link_status").await;
            link.as_deref() == Some("up")
        })
        .await;
    }

    /// Its keys, except the ledger, which is meant to stay.
    pub async fn keys_left(&self) -> Vec<Vec<u8>> {
        let mut keys = self.keys().await;
        keys.retain(|key| !key.ends_with(b"{ledger-0}:since"));
        keys
    }

    /// Deletes all keys (`FLUSHALL`).
    pub async fn wipe(&self) {
        inspect::ask::<()>(&self.url(), &redis::cmd("FLUSHALL")).await;
    }

    /// A client of the redis crate.
    pub fn client(&self) -> redis::Client {
        redis::Client::open(self.url()).expect("a URL of Redis")
    }

    /// A connection to look into the server.
    pub async fn connection(&self) -> MultiplexedConnection {
        inspect::connection(&self.url()).await
    }

    /// All keys, sorted.
    pub async fn keys(&self) -> Vec<Vec<u8>> {
        inspect::keys(&self.url()).await
    }

    /// The value at `key`.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Option<Vec<u8>> {
        inspect::get(&self.url(), key).await
    }

    /// How often `command` was called since the start (a subcommand is written `client|kill`).
    pub async fn commandstats(&self, command: &str) -> u64 {
        let field = format!("cmdstat_{command}");
        let stats = self.info("commandstats", &field).await;
        stats.map_or(0, |stats| {
            let calls = stats
                .strip_prefix("calls=")
                .and_then(|rest| rest.split(',').next());
            calls
                .and_then(|calls| calls.parse().ok())
                .expect("calls=<number>,…")
        })
    }

    /// How often these commands were called in all.
    pub async fn calls(&self, commands: &[&str]) -> u64 {
        let mut calls = 0;
        for command in commands {
            calls += self.commandstats(command).await;
        }
        calls
    }

    /// The ids of the library's connections.
    pub async fn client_ids(&self) -> Vec<u64> {
        let clients: String = self.ask("CLIENT LIST").await;
        clients
            .lines()
            .filter(|client| client.contains(" name=redquorum/"))
            .filter_map(|client| client.strip_prefix("id=")?.split(' ').next()?.parse().ok())
            .collect()
    }

    /// Whether one of these connections is gone. Redis 6 has no count of `CLIENT KILL`.
    pub async fn has_closed_one_of(&self, client_ids: &[u64]) -> bool {
        let open = self.client_ids().await;
        client_ids.iter().any(|id| !open.contains(id))
    }

    /// The command with which a client first tries to release a plain lock here. Redis 8.4 and
    /// Valkey 9 need no script for that.
    pub async fn release_command(&self) -> &'static str {
        for command in ["DELIFEQ", "DELEX"] {
            let known: Vec<Option<redis::Value>> =
                self.ask(&format!("COMMAND INFO {command}")).await;
            if known[0].is_some() {
                return command;
            }
        }
        "EVALSHA"
    }

    /// Starts the process and waits until it answers.
    async fn boot(&mut self) -> Result<(), PortTaken> {
        let log_start = self.log_len();
        self.process = Some(Process::spawn(self.command(), self.dir.path()));
        let start = Instant::now();
        while !self.answers().await {
            if self.process.as_mut().is_some_and(Process::has_ended) {
                self.process = None;
                return self.port_taken(log_start);
            }
            assert!(
                start.elapsed() < LIMIT,
                "no answer in time:\n{}",
                self.log_tail()
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    /// Says that the port was taken, if that is why the server ended; panics otherwise.
    fn port_taken(&self, log_start: u64) -> Result<(), PortTaken> {
        let log = std::fs::read(self.log_path()).unwrap_or_default();
        let log = String::from_utf8_lossy(&log[log_start as usize..]).into_owned();
        assert!(
            log.contains("Address already in use"),
            "redis-server ended:\n{log}"
        );
        Err(PortTaken)
    }

    /// Whether it is this very process that answers: another one may have taken the port.
    async fn answers(&self) -> bool {
        let Ok(mut connection) = inspect::connect(&self.client()).await else {
            return false;
        };
        let info = redis::cmd("INFO")
            .arg("server")
            .query_async::<String>(&mut connection)
            .await;
        info.is_ok_and(|info| {
            inspect::info_field(&info, "process_id") == Some(self.pid().to_string())
        }) && redis::cmd("PING")
            .query_async::<()>(&mut connection)
            .await
            .is_ok()
    }

    fn command(&self) -> Command {
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.log_path());
        let log: File = log.expect("a log file");
        let mut command = self.program.command();
        if self.args.iter().any(|arg| arg == "--sentinel") {
            // It keeps what it knows in its configuration.
            let file = self.dir.path().join("sentinel.conf");
            let created = OpenOptions::new().create(true).append(true).open(&file);
            created.expect("a configuration");
            command.arg(file);
        }
        if self.args.iter().any(|arg| arg == "--cluster-enabled")
            && self.program.has_switch(BUS_PROTECTION)
        {
            command.args([BUS_PROTECTION, "no"]);
        }
        command
            .args([
                "--bind",
                "127.0.0.1",
                "--port",
                &self.port.number().to_string(),
            ])
            .args(["--save", "", "--appendonly", "no", "--daemonize", "no"])
            .args(["--repl-diskless-sync-delay", "0"])
            .arg("--dir")
            .arg(self.dir.path())
            .args(&self.args)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log);
        command
    }

    fn log_path(&self) -> PathBuf {
        self.dir.path().join("redis.log")
    }

    fn log_len(&self) -> u64 {
        std::fs::metadata(self.log_path()).map_or(0, |log| log.len())
    }
}

/// The server ended because its port was taken.
struct PortTaken;

/// A running child, killed and reaped on drop.
struct Process {
    child: Child,
    stopped: bool,
    watcher: Watcher,
}

impl Process {
    fn spawn(mut command: Command, dir: &Path) -> Self {
        // A group of its own: Ctrl-C is for the program that uses the server.
        let child = command.process_group(0).spawn();
        let child = child
            .expect("redis-server starts (scripts/need redis-server installs it, or links Valkey)");
        let watcher = Watcher::over(child.id(), dir);
        Self {
            child,
            stopped: false,
            watcher,
        }
    }

    fn has_ended(&mut self) -> bool {
        self.child
            .try_wait()
            .expect("a child of this process")
            .is_some()
    }

    fn stop(&mut self) {
        if !self.stopped {
            self.signal(Signal::STOP, WaitOptions::UNTRACED);
            self.stopped = true;
        }
    }

    fn cont(&mut self) {
        if self.stopped {
            self.signal(Signal::CONT, WaitOptions::CONTINUED);
            self.stopped = false;
        }
    }

    /// Sends `signal` and waits until it has worked: sending alone only queues it.
    fn signal(&self, signal: Signal, worked: WaitOptions) {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, signal).expect("the process lives");
        waitpid(Some(pid), worked).expect("a child of this process");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // SIGKILL ends a stopped process too.
        let _ = self.child.kill();
        let _ = self.child.wait();
        self.watcher.dismiss();
    }
}

/// A process that kills the server, and clears its directory, when this process has ended without
/// doing so: it was killed itself, or it kept the server in a static.
///
/// It sees that at the end of file on its standard input, whose other end only this process has.
/// (The parent-death signal of Linux would not do: it comes when the *thread* ends that started
/// the server, and tests have a thread each.)
struct Watcher(Child);

impl Watcher {
    const SCRIPT: &str =
        r#"trap '' HUP INT TERM; read -r _ || { kill -KILL "$1"; rm -rf -- "$2"; } 2>/dev/null"#;

    fn over(pid: u32, dir: &Path) -> Self {
        let child = Command::new("sh")
            .args(["-c", Self::SCRIPT, "redquorum-watcher", &pid.to_string()])
            .arg(dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn();
        Self(child.expect("sh starts"))
    }

    fn dismiss(&mut self) {
        if let Some(mut input) = self.0.stdin.take() {
            let _ = input.write_all(b"done\n");
        }
        let _ = self.0.wait();
    }
}
