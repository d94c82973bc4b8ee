//! Prometheus on loopback, with the files of `examples/monitoring`.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::program::{Log, Program};
use crate::support::port::Port;

const CONFIG: &str = include_str!("../../../../examples/monitoring/prometheus.yml");
pub(super) const RULES: &str = include_str!("../../../../examples/monitoring/rules.yml");

pub(super) fn tool(name: &str) -> Command {
    let tools = Path::new(crate::ROOT).join("target/tools/prometheus");
    assert!(tools.exists(), "first run `scripts/install-prometheus`");
    let mut command = Command::new(tools.join(name));
    command.current_dir(crate::ROOT);
    command
}

pub(super) fn address(port: &Port) -> String {
    format!("127.0.0.1:{}", port.number())
}

pub(super) struct Prometheus {
    _program: Program,
    _log: Log,
    _files: TempDir,
    port: Port,
}

impl Prometheus {
    /// Starts with the example's configuration, and these targets. Each is a job and an address.
    pub(super) async fn start(port: Port, rules: &str, targets: &[(&str, String)]) -> Self {
        let targets: Value = targets
            .iter()
            .map(|(job, address)| json!({ "targets": [address], "labels": { "job": job } }))
            .collect();
        let (head, tail) = CONFIG
            .split_once(r#"- targets: ["127.0.0.1:9000"]"#)
            .unwrap();
        let files = TempDir::new().unwrap();
        fs::write(
            files.path().join("prometheus.yml"),
            format!("{head}{targets}{tail}"),
        )
        .unwrap();
        fs::write(files.path().join("rules.yml"), rules).unwrap();

        let mut command = tool("prometheus");
        command.current_dir(&files);
        command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]);
        command.args(["--web.listen-address", &address(&port)]);
        let log = Log::new();
        let program = Program::start(&mut command, &log);
        log.line_with("Server is ready").await;
        Self {
            _program: program,
            _log: log,
            _files: files,
            port,
        }
    }

    /// The series that an expression gives now.
    pub(super) fn query(&self, expression: &str) -> Vec<Value> {
        let data = self.get("query", &[("query", expression)]);
        data["result"].as_array().unwrap().clone()
    }

    pub(super) fn get(&self, path: &str, parameters: &[(&str, &str)]) -> Value {
        let url = format!("http://{}/api/v1/{path}", address(&self.port));
        let request = ureq::get(url).query_pairs(parameters.iter().copied());
        let request = request
            .config()
            .proxy(None)
            .http_status_as_error(false)
            .build();
        let body = request.call().unwrap().into_body();
        let mut answer: Value = serde_json::from_reader(body.into_reader()).unwrap();
        assert_eq!(answer["status"], "success", "{parameters:?}: {answer}");
        answer["data"].take()
    }
}
