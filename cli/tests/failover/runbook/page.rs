//! Runs the commands of one section of the runbook.

use std::net::SocketAddr;
use std::process::Stdio;

use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;
use tokio::time::timeout;

use super::ROOT;
use crate::RECOVERY;
use crate::support::wait::finished;
use crate::target::Target;

const PAGE: &str = include_str!("../../../../docs/runbook.md");

/// The two commands that the page leaves to the operator ask the test, and wait for its answer.
const PRELUDE: &str = r#"
configured=("$@")
redquorum() { "${configured[@]}" "$@"; }
restart_server() { echo "operator $1"; read -r; }
move_address() { echo "operator $1"; read -r; }
"#;

pub struct Procedure {
    shell: Command,
}

impl Procedure {
    /// Also checks that `status` names this section.
    pub async fn named_by_status(heading: &str, target: &Target) -> Self {
        let status = target.status().await;
        assert_eq!(status["runbook"], json!([heading]), "{status}");
        Self::of(heading, target)
    }

    pub fn of(heading: &str, target: &Target) -> Self {
        let (_, section) = PAGE.split_once(&format!("\n## {heading}\n")).unwrap();
        let (section, _) = section.split_once("\n## ").unwrap();
        let (_, commands) = section.split_once("```sh\n").unwrap();
        let (commands, _) = commands.split_once("```").unwrap();
        let redquorum = target.command(&[]);
        let mut shell = Command::new("bash");
        shell
            .args(["-euc", &format!("{PRELUDE}{commands}"), heading])
            .arg(redquorum.as_std().get_program())
            .args(redquorum.as_std().get_args())
            .current_dir(ROOT)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true);
        Self { shell }
    }

    pub fn with(mut self, variable: &str, value: impl ToString) -> Self {
        self.shell.env(variable, value.to_string());
        self
    }

    pub async fn run(self) {
        self.run_with(async |_| panic!("it needs an operator"))
            .await;
    }

    /// Returns the errors of a procedure that must stop before it needs the operator.
    pub async fn refusal(mut self) -> String {
        let output = finished(self.shell.output()).await.unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    }

    /// `operator` restarts the given server, or moves the address to it.
    pub async fn run_with(mut self, mut operator: impl AsyncFnMut(SocketAddr)) {
        let mut shell = self.shell.spawn().unwrap();
        let mut input = shell.stdin.take().unwrap();
        let mut lines = BufReader::new(shell.stdout.take().unwrap()).lines();
        let dialogue = async {
            while let Some(line) = lines.next_line().await.unwrap() {
                if let Some(server) = line.strip_prefix("operator ") {
                    operator(server.parse().unwrap()).await;
                    input.write_all(b"\n").await.unwrap();
                }
            }
            shell.wait().await.unwrap()
        };
        let status = timeout(RECOVERY, dialogue).await.expect("it ends");
        assert!(status.success(), "{status}: {:?}", self.shell);
    }
}
