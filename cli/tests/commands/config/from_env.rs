//! `Builder::from_env` and the command take the same settings from an env file, or give an error that
//! names the variable.

use redquorum::Builder;
use redquorum::environment::Variable;
use serde_json::{Value, json};

use super::helpers::row::master;
use crate::shell::{Host, Ran, quoted};

/// Makes the test's executable act as a service, because a test can't change its own environment.
const AS_SERVICE: &str = "ACT_AS_SERVICE";

/// Takes its settings from the environment, and lets the command list it among the clients.
#[tokio::test]
#[ignore = "the other tests run it as a program"]
async fn service() {
    assert!(std::env::var_os(AS_SERVICE).is_some(), "it is not a test");
    let redlock = match Builder::from_env().and_then(Builder::build) {
        Ok(redlock) => redlock,
        Err(error) => return eprintln!("redquorum: {error}"),
    };
    assert!(redlock.masters().await.masters()[0].connected);
    let mut status = tokio::process::Command::new("redquorum");
    let status = status.args(["status", "--json"]).output().await.unwrap();
    eprintln!("{}", String::from_utf8_lossy(&status.stdout));
}

/// Takes the lock `a` with the settings of the environment.
#[tokio::test]
#[ignore = "the other tests run it as a program"]
async fn taker() {
    assert!(std::env::var_os(AS_SERVICE).is_some(), "it is not a test");
    let redlock = Builder::from_env().unwrap().connect().await.unwrap();
    match redlock.lock("a").await {
        Ok(guard) => eprintln!("{}", guard.remaining().as_secs()),
        Err(error) => eprintln!("{error}"),
    }
}

/// Sets a key prefix after it has read the environment, as the README's program does.
#[test]
#[ignore = "the other tests run it as a program"]
fn prefixed() {
    assert!(std::env::var_os(AS_SERVICE).is_some(), "it is not a test");
    match Builder::from_env().unwrap().key_prefix("lock:").build() {
        Ok(_) => eprintln!("built"),
        Err(error) => eprintln!("{error}"),
    }
}

pub fn service_command() -> String {
    program_command("service")
}

fn program_command(name: &str) -> String {
    let program = quoted(std::env::current_exe().unwrap());
    let test = format!("config::from_env::{name}");
    format!("env {AS_SERVICE}=1 {program} --ignored --exact --nocapture {test} >/dev/null")
}

/// The settings of the connected clients, all of which must agree with the command's.
#[track_caller]
fn agreed_settings(ran: &Ran) -> Value {
    let status = ran.json();
    let [group] = &status["clients"].as_array().unwrap()[..] else {
        panic!("the clients differ: {status}");
    };
    assert!(
        !status["warnings"].to_string().contains("disagree"),
        "{status}"
    );
    json!([group["key_prefix"], group["masters"], group["settings"]])
}

/// What Docker's `--env-file` passes on. It removes only the line's end.
fn by_docker(text: &str) -> &str {
    text.trim_end_matches(['\r', '\n'])
}

/// What systemd's `EnvironmentFile=` passes on. It also removes white space, and quotes around the
/// whole value, but no comment.
fn by_systemd(text: &str) -> &str {
    let text = text.trim();
    let unquoted = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    unquoted('"').or(unquoted('\'')).unwrap_or(text)
}

/// What a shell's `.` makes of a file with Windows line ends, which it keeps.
fn by_shell(text: &str) -> String {
    let value = text.split(" #").next().unwrap();
    let end = if text.ends_with("\r\n") { "\r" } else { "" };
    format!("{}{end}", by_systemd(value))
}

/// The values that a process can get for this value, or for none, from the ways to write its line.
fn delivered(value: &str) -> Vec<String> {
    let lines = ["V\n", "V\r\n", "V \n", "\"V\"\n", "'V'\r\n", "V # live\n"];
    let lines = lines.map(|line| [line.replace('V', value), line.replace('V', "")]);
    let read = |line: &String| {
        [
            by_docker(line).into(),
            by_systemd(line).into(),
            by_shell(line),
        ]
    };
    let mut values = Vec::from_iter(lines.iter().flatten().flat_map(read));
    values.sort();
    values.dedup();
    values
}

#[tokio::test]
async fn an_env_file_gives_both_the_same_settings_or_an_error_that_names_the_variable() {
    let (host, fleet) = Host::with_masters(1).await;
    let url = fleet[0].url();
    host.write("config.toml", master(&url));
    host.write("prefixed.toml", "key-prefix = 'file:'");
    host.write("password", "hunter2");
    fleet[0].run("ACL SETUSER default >hunter2 nopass").await;
    let service = service_command();
    for (variable, value) in [
        (Variable::AcceptRisk, "odd-prefix"),
        (Variable::Config, "prefixed.toml"),
        (Variable::KeyPrefix, "lock:"),
        (Variable::Masters, &url),
        (Variable::MaxPause, "3s"),
        (Variable::MaxTtl, "5s"),
        (Variable::Owner, "web-1"),
        (Variable::PasswordFile, "password"),
        (Variable::Ttl, "5s"),
        (Variable::Wait, "5s"),
    ] {
        let name = variable.name();
        let run = async |value: &str, command: &str| {
            let value = quoted(value);
            let script = format!("export REDQUORUM_MASTERS={url} {name}={value}; {command}");
            host.run(&script).await
        };
        let clean = agreed_settings(&run(value, &service).await);
        let unset = agreed_settings(&run("", &service).await);
        for given in delivered(value) {
            let library = run(&given, &service).await;
            if library.err.starts_with('{') {
                let expected = if given.contains(value) {
                    &clean
                } else {
                    &unset
                };
                assert_eq!(&agreed_settings(&library), expected, "{name}={given:?}");
                continue;
            }
            assert_contains!(library.err, name);
            let command = run(&given, "redquorum status").await;
            assert_matches!(command.status, Some(2 | 65));
            assert_contains!(command.err, name);
        }
    }
}

#[tokio::test]
async fn a_service_under_run_has_the_settings_of_the_file_and_the_variables() {
    let (host, _fleet) = Host::with_masters(1).await;
    let config = host.read("config.toml") + "key-prefix = 'file:'";
    host.write("config.toml", config);
    let service = service_command();
    for (variable, prefix) in [("", "file:"), ("variable:", "variable:")] {
        let script = format!("REDQUORUM_KEY_PREFIX={variable} redquorum run a -q -- {service}");
        let ran = host.run(&script).await;
        assert_eq!(agreed_settings(&ran)[0], prefix);
        let processes = &ran.json()["clients"][0]["processes"];
        assert_eq!(processes.as_array().unwrap().len(), 2, "{ran:?}");
    }
}

#[tokio::test]
async fn an_error_names_the_variable_and_no_password() {
    let host = Host::with_config("password = 'hunter2'");
    let master = master(format!("unix://{}", host.path("socket").display()));
    host.write("odd.toml", master + "key-prefix = 'lock: '");
    let service = service_command();
    for (variables, expected) in [
        ("REDQUORUM_CONFIG=", "REDQUORUM_MASTERS: no masters"),
        (
            "",
            "REDQUORUM_CONFIG: config.toml: line 1, column 1, `password`",
        ),
        (
            "REDQUORUM_CONFIG=odd.toml",
            "REDQUORUM_CONFIG: the key prefix",
        ),
        (
            "REDQUORUM_CONFIG= REDQUORUM_MASTERS=redis://:hunter2@a:port",
            "REDQUORUM_MASTERS: the master \"redis://a…\" can't be used",
        ),
        (
            "REDQUORUM_CONFIG= REDQUORUM_TLS_CA_FILE=missing",
            "REDQUORUM_TLS_CA_FILE: the file \"missing\" can't be used",
        ),
        (
            "REDQUORUM_CONFIG= REDQUORUM_OWNER=$(printf '\\377')",
            "REDQUORUM_OWNER: it is not UTF-8",
        ),
    ] {
        let ran = host.run(&format!("{variables} {service}")).await;
        ran.gave(0, expected).without("hunter2");
    }
}

#[tokio::test]
async fn the_ttl_comes_from_the_flag_or_else_the_variable_or_else_the_file() {
    let (host, fleet) = Host::with_masters(1).await;
    host.write("config.toml", host.read("config.toml") + "ttl = '1h'");
    let command = |flag| format!("redquorum run a {flag} -- redis-cli -u $URL ttl a >&2");
    for (variable, program, hours) in [
        ("", command(""), 1.0),
        ("2h", command(""), 2.0),
        ("2h", command("--ttl 3h"), 3.0),
        ("", program_command("taker"), 1.0),
        ("2h", program_command("taker"), 2.0),
    ] {
        let url = fleet[0].url();
        let script = format!("URL={url}; REDQUORUM_TTL={variable} {program}");
        let err = host.run(&script).await.gave(0, "").err;
        let seconds: f64 = err.lines().last().unwrap().parse().expect(&err);
        assert_eq!((seconds / 3600.0).round(), hours, "{script}");
        fleet[0].run("DEL a").await;
    }
}

/// In each case, the wait that should not apply is endless.
#[tokio::test]
async fn the_wait_comes_from_the_flag_or_else_the_variable_or_else_the_file() {
    let (host, _fleet) = Host::with_masters(1).await;
    for wait in ["1s", "forever"] {
        host.write(wait, format!("{}wait = '{wait}'", host.read("config.toml")));
    }
    let _holder = host.start("redquorum run a -- sh idle");
    host.pid("pid").await;
    let command = |flag| format!("redquorum run a {flag} -- true");
    for (file, variable, program, status) in [
        ("1s", "", command(""), 75),
        ("forever", "1s", command(""), 75),
        ("forever", "forever", command("-w 1s"), 75),
        ("forever", "1s", program_command("taker"), 0),
    ] {
        let script = format!("REDQUORUM_CONFIG={file} REDQUORUM_WAIT={variable} {program}");
        host.run(&script).await.gave(status, "gave up after");
    }
}

#[tokio::test]
async fn a_program_can_not_replace_the_key_prefix_of_the_environment() {
    let (host, _fleet) = Host::with_masters(1).await;
    let config = host.read("config.toml");
    host.write("prefixed.toml", format!("key-prefix = 'app:'\n{config}"));
    let conflict = r#"it gives the key prefix "app:", but the program sets "lock:""#;
    for (variables, expected) in [
        ("", "built".to_owned()),
        ("REDQUORUM_KEY_PREFIX=", "built".to_owned()),
        ("REDQUORUM_KEY_PREFIX=lock:", "built".to_owned()),
        (
            "REDQUORUM_KEY_PREFIX=app:",
            format!("REDQUORUM_KEY_PREFIX: {conflict}"),
        ),
        (
            "REDQUORUM_CONFIG=prefixed.toml",
            format!("REDQUORUM_CONFIG: {conflict}"),
        ),
    ] {
        let script = format!("{variables} {}", program_command("prefixed"));
        host.run(&script).await.gave(0, &expected);
    }
}
