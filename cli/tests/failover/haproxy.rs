//! `docs/samples/haproxy.cfg` in real haproxy. Its switchover is in `runbook/procedures.rs`.

use std::process::Stdio;
use std::time::Instant;

use tempfile::{NamedTempFile, TempDir};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

use crate::SECOND;
use crate::support::authority::Authority;
use crate::support::port::Port;
use crate::support::program::Program;
use crate::support::sentinels::{GROUP, Group, NEEDS_REPLICA};
use crate::support::server::Server;
use crate::support::wait::{LIMIT, eventually, finished, until};
use crate::target::Target;

const SAMPLE: &str = include_str!("../../../docs/samples/haproxy.cfg");

/// The usual check. It still leads to a primary 5 s after its demotion, because three checks must
/// time out.
const SLOW: &str = r"
listen redis
    mode tcp
    bind 10.0.0.10:6379
    timeout connect 1s
    timeout client 10m
    timeout server 10m
    option tcp-check
    tcp-check send info\ replication\r\n
    tcp-check expect string role:master
    default-server check inter 1s
    server redis1 10.0.0.1:6379
    server redis2 10.0.0.2:6379
    server redis3 10.0.0.3:6379
";

const PASSWORD: &[&str] = &["--requirepass", "secret", "--masterauth", "secret"];

/// haproxy, which sends new connections to each of three servers that says `role:master`.
pub struct Haproxy {
    _process: Child,
    port: Port,
    dir: TempDir,
}

impl Haproxy {
    /// Runs the manual's sample.
    pub fn advised(servers: &[Server]) -> Self {
        Self::start(SAMPLE, &addresses(servers), &[])
    }

    pub fn slow(servers: &[Server]) -> Self {
        Self::start(SLOW, &addresses(servers), &[])
    }

    /// Changes only the addresses of the configuration. The `global` section is a file of its own.
    fn start(config: &str, servers: &[String], variables: &[(&str, &str)]) -> Self {
        assert_eq!(servers.len(), 3);
        let port = Port::reserve();
        let mut config = config.replace("10.0.0.10:6379", &format!("127.0.0.1:{}", port.number()));
        for (number, address) in (1..).zip(servers) {
            config = config.replace(&format!("10.0.0.{number}:6379"), address);
        }
        assert!(!config.contains("10.0.0."), "not on loopback:\n{config}");
        let dir = tempfile::tempdir().unwrap();
        let global = format!("global\n stats socket '{}/stats'\n", dir.path().display());
        std::fs::write(dir.path().join("global.cfg"), global).unwrap();
        std::fs::write(dir.path().join("redis.cfg"), config).unwrap();
        // Debian installs it outside of an ordinary user's path.
        let path = format!("{}:/usr/sbin", std::env::var("PATH").unwrap());
        let process = Command::new("haproxy")
            .env_clear()
            .env("PATH", path)
            .envs(variables.iter().copied())
            .args(["-db", "-q", "-f", "global.cfg", "-f", "redis.cfg"])
            .current_dir(&dir)
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .spawn();
        Self {
            _process: process.expect("haproxy is installed"),
            port,
            dir,
        }
    }

    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port.number())
    }

    /// A line of CSV for each server. There are none until haproxy has started.
    async fn states(&self) -> std::io::Result<String> {
        let mut socket = UnixStream::connect(self.dir.path().join("stats")).await?;
        socket.write_all(b"show stat -1 4 -1\n").await?;
        let mut states = String::new();
        socket.read_to_string(&mut states).await?;
        Ok(states)
    }

    /// Waits until this server has passed a check, and no other gets new connections.
    async fn until_only(&self, server: usize) {
        let name = format!("redis,redis{},", server + 1);
        let is_met = until(LIMIT, async || {
            let states = self.states().await.unwrap_or_default();
            let up = Vec::from_iter(states.lines().filter(|line| line.contains(",UP")));
            matches!(up[..], [line] if line.starts_with(&name) && line.contains("L7OK"))
        })
        .await;
        assert!(is_met, "not only {name} {:?}", self.states().await);
    }
}

fn addresses(servers: &[Server]) -> Vec<String> {
    Vec::from_iter(servers.iter().map(|server| server.addr().to_string()))
}

/// A new client's lock reaches the primary, before and after the primary changes.
async fn assert_follows(haproxy: &Haproxy, servers: &[Server], target: Target) {
    let target = target.with("restart-quarantine = false");
    let locks_on = async |primary: usize| {
        haproxy.until_only(primary).await;
        let name = format!("on{primary}");
        let redlock = target.client().await;
        let guard = redlock.lock(&name).await.unwrap();
        let key = servers[primary].get(&name).await;
        assert_eq!(key, Some(guard.token().into()));
        guard.release().await.unwrap();
    };
    locks_on(0).await;
    let port = servers[1].addr().port();
    servers[0]
        .run(&format!("FAILOVER TO 127.0.0.1 {port}"))
        .await;
    locks_on(1).await;
}

/// A shell reads the file here. systemd removes quotes and backslashes from such a line alike.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs haproxy: make test-samples"]
async fn sample_line_of_the_environment_file_keeps_its_backslash() {
    let mut lines = SAMPLE
        .lines()
        .map(|line| line.trim_start_matches(['#', ' ']));
    let line = lines.find(|line| line.starts_with("REDIS_PASSWORD="));
    let script = format!("{}; printf %s \"$REDIS_PASSWORD\"", line.unwrap());
    let read = Command::new("sh").args(["-c", &script]).output().await;
    let password = String::from_utf8(read.unwrap().stdout).unwrap();

    let group = Group::without_sentinels(&Program::redis(), 2, PASSWORD).await;
    for server in &group.servers {
        server.run(r#"ACL SETUSER haproxy on >se"cret +info"#).await;
    }
    let variables = [("REDIS_USER", "haproxy"), ("REDIS_PASSWORD", &password)];
    let haproxy = Haproxy::start(SAMPLE, &addresses(&group.servers), &variables);
    let target = Target::masters(vec![haproxy.url().replace("//", "//:secret@")]);
    assert_follows(&haproxy, &group.servers, target).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs haproxy: make test-samples"]
async fn sample_finds_the_primary_with_a_password() {
    let as_user = [
        ("REDIS_USER", "haproxy"),
        ("REDIS_PASSWORD", r#"a #$%' \"b\\"#),
    ];
    for variables in [&[("REDIS_PASSWORD", "secret")][..], &as_user] {
        let group = Group::without_sentinels(&Program::redis(), 2, PASSWORD).await;
        for server in &group.servers {
            let user = r#"ACL SETUSER haproxy on >a_#$%'_"b\ +info"#;
            server.run(user).await;
        }
        let haproxy = Haproxy::start(SAMPLE, &addresses(&group.servers), variables);
        let target = Target::masters(vec![haproxy.url().replace("//", "//:secret@")]);
        assert_follows(&haproxy, &group.servers, target).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs haproxy: make test-samples"]
async fn sample_finds_the_primary_with_tls_passed_through() {
    let authority = Authority::new();
    let ca = authority.certificate("authority");
    let (certificate, key) = (authority.certificate("here"), authority.key("here"));
    let both = NamedTempFile::new().unwrap();
    let pems = [&certificate, &key].map(|file| std::fs::read(file).unwrap());
    std::fs::write(&both, pems.concat()).unwrap();
    let variables = [
        ("REDIS_PASSWORD", "secret"),
        ("REDIS_CA_FILE", ca.to_str().unwrap()),
        ("REDIS_CERT_FILE", both.path().to_str().unwrap()),
    ];
    let files =
        format!("tls-ca-file = {ca:?}\ntls-cert-file = {certificate:?}\ntls-key-file = {key:?}");
    for (wants_certificate, variables) in [("no", &variables[..2]), ("yes", &variables[..])] {
        let group = Group::without_sentinels(&Program::redis(), 2, PASSWORD).await;
        let mut addresses = Vec::new();
        for server in &group.servers {
            let options = ["tls-auth-clients", wants_certificate];
            let url = authority.serve(server, "here", &options).await;
            addresses.push(url.replace("rediss://", ""));
        }
        let haproxy = Haproxy::start(SAMPLE, &addresses, variables);
        let url = haproxy.url().replace("redis://", "rediss://:secret@");
        let target = Target::masters(vec![url]).with(&files);
        assert_follows(&haproxy, &group.servers, target).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs haproxy: make test-samples"]
async fn sample_leaves_a_hung_primary_in_time_for_a_held_lock() {
    let mut group = Group::start_with(NEEDS_REPLICA).await;
    // Only one sentinel is quick to stand for leader, so that the vote can't be split.
    let quick = format!("SENTINEL SET {GROUP} down-after-milliseconds 1000 quorum 1");
    let haproxy = Haproxy::advised(&group.servers);
    haproxy.until_only(0).await;
    let redlock = Target::masters(vec![haproxy.url()]).client().await;
    let guard = finished(redlock.lock("a").auto_extend()).await.unwrap();
    group.sentinels[0].run(&quick).await;

    group.servers[0].stop();
    let hung = Instant::now();
    let new = group.until_promoted(0).await;
    haproxy.until_only(new).await;
    // The three checks take 4.4 s at most.
    assert!(hung.elapsed() < 8 * SECOND, "{:?}", hung.elapsed());
    let lease = guard.lease();
    eventually("the new primary has extended the lock", async || {
        assert_eq!(guard.loss(), None);
        hung.elapsed() + lease.remaining() > 11 * SECOND
    })
    .await;
    let key = group.servers[new].get("a").await;
    assert_eq!(key, Some(guard.token().into()));
}
