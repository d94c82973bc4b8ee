//! PostgreSQL's advisory lock, which is what a flash sale is usually compared with.

use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

use rustix::process::geteuid;
use tempfile::TempDir;
use tokio_postgres::{Client, Error, NoTls, Statement};

use crate::support::port::Port;
use crate::support::wait::eventually;

/// The server does not run as root.
const NOBODY: u32 = 65_534;

/// As many as a process of the flash sale has tasks.
const WARM_CONNECTIONS: usize = 16;

/// Stops the server when the input is closed, so also if this process is killed.
const SERVE: &str = r#"initdb --no-sync --auth=trust --username=bench data >/dev/null || exit
postgres -D data -k "$PWD" -h 127.0.0.1 -p "$PORT" -c log_min_messages=panic & read -r _; kill -INT $!; wait"#;

pub struct Server {
    supervisor: Child,
    port: Port,
    _dir: TempDir,
}

impl Server {
    /// `None` if PostgreSQL is not installed.
    pub async fn start() -> Option<Self> {
        let (dir, port) = (tempfile::tempdir().expect("a directory"), Port::reserve());
        if geteuid().is_root() {
            chown(&dir, Some(NOBODY), Some(NOBODY)).expect("root may do that");
        }
        let found = shell(&dir, "command -v initdb").output().expect("a shell");
        found.status.success().then_some(())?;
        let mut serve = shell(&dir, SERVE);
        serve.env("PORT", port.number().to_string());
        let server = Self {
            supervisor: serve.stdin(Stdio::piped()).spawn().expect("a shell"),
            port,
            _dir: dir,
        };
        let answers = async || Connection::open(&url(server.addr())).await.is_ok();
        eventually("PostgreSQL answers", answers).await;
        Some(server)
    }

    pub fn addr(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port.number()).into()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // This closes its input first.
        self.supervisor.wait().expect("it is a child");
    }
}

/// Debian keeps the server's programs off the `PATH`.
fn shell(dir: &TempDir, script: &str) -> Command {
    let path = "for bin in /usr/lib/postgresql/*/bin; do PATH=$PATH:$bin; done";
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(format!("{path}\n{script}"));
    if geteuid().is_root() {
        shell.uid(NOBODY).gid(NOBODY);
    }
    shell.current_dir(dir);
    shell
}

pub fn url(address: SocketAddr) -> String {
    format!("postgres://bench@{address}/postgres")
}

/// Each holder and each waiter needs a connection of its own.
#[derive(Clone)]
pub(crate) struct Pool {
    url: Arc<str>,
    idle: Arc<Mutex<Vec<Connection>>>,
}

impl Pool {
    pub(crate) async fn connect(url: &str) -> Self {
        let opening = (0..WARM_CONNECTIONS).map(|_| Connection::open(url));
        let idle = futures::future::try_join_all(opening).await;
        Self {
            url: url.into(),
            idle: Arc::new(Mutex::new(idle.expect("a healthy server"))),
        }
    }

    pub(crate) async fn hold(
        &self,
        resource: &str,
        section: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        let idle = self.idle.lock().expect("no panic").pop();
        let connection = match idle {
            Some(connection) => connection,
            None => Connection::open(&self.url).await?,
        };
        connection
            .client
            .execute(&connection.lock, &[&resource])
            .await?;
        section.await;
        connection
            .client
            .execute(&connection.unlock, &[&resource])
            .await?;
        self.idle.lock().expect("no panic").push(connection);
        Ok(())
    }
}

struct Connection {
    client: Client,
    lock: Statement,
    unlock: Statement,
}

impl Connection {
    async fn open(url: &str) -> Result<Self, Error> {
        let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
        tokio::spawn(connection);
        Ok(Self {
            lock: client
                .prepare("SELECT pg_advisory_lock(hashtext($1))")
                .await?,
            unlock: client
                .prepare("SELECT pg_advisory_unlock(hashtext($1))")
                .await?,
            client,
        })
    }
}
