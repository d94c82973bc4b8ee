//! Integration tests that each start their own Redis, and wait for nothing. Copy this file to your
//! `tests/` folder. It needs `redis-server`, and the dev-dependencies `anyhow` and `tempfile`.
//!
//!     cargo test --test own_server
//!
//! A server that has just started grants no lock for 11 s. The tests turn that quarantine off in the
//! URL, so the code under test has no switch for it.

use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use redquorum::Redlock;
use tempfile::TempDir;

/// The code under test, which would be in your `src/`.
struct Reports(Redlock);

impl Reports {
    async fn connect(url: &str) -> anyhow::Result<Self> {
        let builder = Redlock::builder().masters([url]).key_prefix("lock:");
        Ok(Self(builder.connect().await?))
    }

    /// Returns `None` if another process is writing this report.
    async fn write<T>(
        &self,
        name: &str,
        work: impl Future<Output = T>,
    ) -> anyhow::Result<Option<T>> {
        match self.0.lock(name).fail_if_busy().hold(|_lease| work).await {
            Err(error) if error.is_busy() => Ok(None),
            result => Ok(Some(result.map_err(|error| error.without_value())?)),
        }
    }
}

/// A Redis for one test. It listens on a socket in its own folder, so parallel tests can't collide.
struct Server {
    url: String,
    process: Child,
    _folder: TempDir,
}

impl Server {
    async fn start() -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let socket = folder.path().join("redis.sock");
        let process = Command::new("redis-server")
            .args(["--port", "0", "--save", "", "--unixsocket"])
            .arg(&socket)
            .current_dir(folder.path())
            .stdout(Stdio::null())
            .spawn()
            .context("can't start redis-server")?;
        let mut server = Self {
            // With TCP: redis://127.0.0.1:49153?restart_quarantine=false
            url: format!("redis+unix://{}?restart_quarantine=false", socket.display()),
            process,
            _folder: folder,
        };
        while UnixStream::connect(&socket).is_err() {
            ensure!(
                server.process.try_wait()?.is_none(),
                "redis-server has exited"
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(server)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // These fail only if the server has exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[tokio::test]
async fn a_report_can_be_written_twice_in_a_row() -> anyhow::Result<()> {
    let server = Server::start().await?;
    let reports = Reports::connect(&server.url).await?;
    assert_eq!(reports.write("sales", async { 1 }).await?, Some(1));
    assert_eq!(reports.write("sales", async { 2 }).await?, Some(2));
    Ok(())
}

#[tokio::test]
async fn a_second_process_skips_a_report_that_is_being_written() -> anyhow::Result<()> {
    let server = Server::start().await?;
    let first = Reports::connect(&server.url).await?;
    let second = Reports::connect(&server.url).await?;
    let meanwhile = async { second.write("sales", async { 2 }).await.unwrap() };
    assert_eq!(first.write("sales", meanwhile).await?, Some(None));
    Ok(())
}

#[tokio::test]
async fn different_reports_are_written_at_the_same_time() -> anyhow::Result<()> {
    let server = Server::start().await?;
    let first = Reports::connect(&server.url).await?;
    let second = Reports::connect(&server.url).await?;
    let meanwhile = async { second.write("stock", async { 2 }).await.unwrap() };
    assert_eq!(first.write("sales", meanwhile).await?, Some(Some(2)));
    Ok(())
}
