//! PostgreSQL and MariaDB, on a socket in a temporary directory, and their command-line clients.

use std::fs::File;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use rustix::process::geteuid;
use tempfile::TempDir;

use crate::support::wait::{LIMIT, until};

/// Neither server runs as root.
const NOBODY: u32 = 65_534;

/// Stops the server when the input is closed, so also if the test's process is killed.
const SUPERVISOR: &str = r#""$@" & read -r _; kill $!; wait"#;

#[derive(Clone, Copy)]
pub(crate) enum Engine {
    Postgres,
    MariaDb { sql_mode: &'static str },
}

pub(crate) struct Database {
    engine: Engine,
    supervisor: Child,
    dir: TempDir,
}

impl Database {
    pub(crate) async fn start(engine: Engine) -> Self {
        let dir = tempfile::tempdir().unwrap();
        if geteuid().is_root() {
            chown(&dir, Some(NOBODY), Some(NOBODY)).unwrap();
        }
        let (install, serve) = match engine {
            Engine::Postgres => (
                r#"initdb --no-sync --auth=trust --username=test "$PWD/data""#,
                r#"postgres -D "$PWD/data" -k "$PWD" -c listen_addresses= -c fsync=off"#.to_owned(),
            ),
            Engine::MariaDb { sql_mode } => (
                r#"mariadb-install-db --no-defaults --datadir="$PWD/data" --skip-name-resolve \
                   --auth-root-authentication-method=normal"#,
                format!(
                    r#"mariadbd --no-defaults --datadir="$PWD/data" --socket="$PWD/socket" \
                       --skip-networking --sql-mode={sql_mode}"#
                ),
            ),
        };
        let installed = shell(&dir, install).output().unwrap();
        assert!(installed.status.success(), "{installed:?}");
        let log = dir.path().join("log");
        let supervisor = shell(&dir, &format!("set -- {serve}; {SUPERVISOR}"))
            .stdin(Stdio::piped())
            .stderr(File::create(&log).unwrap())
            .process_group(0)
            .spawn()
            .unwrap();
        let database = Self {
            engine,
            supervisor,
            dir,
        };
        let answers = until(LIMIT, async || database.try_run("SELECT 1").is_ok()).await;
        assert!(answers, "{}", std::fs::read_to_string(log).unwrap());
        database
    }

    /// Runs statements in a new session, and returns the rows that they select.
    pub(crate) fn run(&self, sql: &str) -> String {
        self.try_run(sql)
            .unwrap_or_else(|error| panic!("{sql}\n{error}"))
    }

    /// Has the server prepare a statement with the placeholders `$1` to `$n`, and execute it with
    /// these literals.
    pub(crate) fn query(&self, statement: &str, parameters: &[&str]) -> String {
        self.run(&self.prepared(statement, parameters))
    }

    /// The same for an `UPDATE`. Returns the count of rows that a driver gets by default.
    pub(crate) fn update(&self, statement: &str, parameters: &[&str]) -> u64 {
        let count = match self.engine {
            Engine::Postgres => r"\echo :ROW_COUNT",
            Engine::MariaDb { .. } => "SELECT ROW_COUNT();",
        };
        let sql = format!("{}\n{count}", self.prepared(statement, parameters));
        self.run(&sql).parse().unwrap()
    }

    fn prepared(&self, statement: &str, parameters: &[&str]) -> String {
        let list = parameters.join(", ");
        match self.engine {
            Engine::Postgres => format!("PREPARE it AS {statement}; EXECUTE it({list});"),
            Engine::MariaDb { .. } => {
                let statement = (1..=parameters.len())
                    .fold(statement.to_owned(), |text, number| {
                        text.replace(&format!("${number}"), "?")
                    });
                format!("PREPARE it FROM '{statement}'; EXECUTE it USING {list};")
            }
        }
    }

    fn try_run(&self, sql: &str) -> Result<String, String> {
        let client = match self.engine {
            Engine::Postgres => r#"psql -XqAt -v ON_ERROR_STOP=1 -h "$PWD" -U test postgres"#,
            Engine::MariaDb { .. } => {
                r#"mariadb --no-defaults -BN --socket="$PWD/socket" -u root test"#
            }
        };
        let script = format!(r#"printf '%s\n' "$SQL" | {client}"#);
        let output = shell(&self.dir, &script).env("SQL", sql).output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        match output.status.success() {
            true => Ok(text(&output.stdout)),
            false => Err(text(&output.stderr)),
        }
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        // This closes the input first.
        let _ = self.supervisor.wait();
    }
}

/// A script that runs as the directory's owner, without the variables that configure the clients.
fn shell(dir: &TempDir, script: &str) -> Command {
    // Debian installs the servers outside of an ordinary user's path.
    let script = format!(
        "for bin in /usr/sbin /usr/lib/postgresql/*/bin; do PATH=$bin:$PATH; done; {script}"
    );
    let mut shell = Command::new("sh");
    shell.args(["-c", &script]).current_dir(dir).env_clear();
    shell.env("PATH", std::env::var_os("PATH").unwrap());
    // Two servers in one temporary directory would remove each other's temporary tables.
    shell.env("TMPDIR", dir.path());
    if geteuid().is_root() {
        shell.uid(NOBODY).gid(NOBODY);
    }
    shell
}
