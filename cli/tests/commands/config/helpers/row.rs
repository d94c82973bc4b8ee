//! One mistake, and the check of all that a user is told about it.

use redquorum::{Builder, Config, Incident, Redlock};

use crate::shell::{Host, Ran};

/// Every password in the tables contains this.
pub const SECRET: &str = "S3CRET";

/// The set-ups are config files, which the library and the command both read.
pub struct Row {
    pub name: &'static str,
    pub wrong: String,
    pub cause: String,
    pub remedy: &'static str,
    /// The set-up of a user who has followed the remedy.
    pub mended: String,
}

/// The line of a config file that names one master.
pub fn master(url: impl AsRef<str>) -> String {
    format!("masters = [{:?}]\n", url.as_ref())
}

/// A user's program and shell, with the same config file.
pub struct User {
    pub builder: Builder,
    pub host: Host,
}

impl User {
    /// Many rows run at once, so the timeouts are long enough not to hide a cause.
    pub fn new(settings: &str) -> Self {
        let mut file = "restart-quarantine = false\nmaster-timeout = \"10s\"\n".to_owned();
        if !settings.contains("connect-timeout") {
            file += "connect-timeout = \"10s\"\n";
        }
        file += settings;
        let host = Host::with_config(&file);
        let builder = toml::from_str::<Config>(&file).unwrap().builder();
        Self { builder, host }
    }

    /// What `connect`, a request, `run` with these flags and `status` say, if they fail.
    async fn try_all(&self, lock: &str, flags: &str) -> [(&'static str, Result<(), String>); 4] {
        let connect = async {
            let connected = self.builder.clone().connect().await;
            connected.map(drop).map_err(|error| error.to_string())
        };
        let request = async {
            let built = self.builder.clone().build();
            request(&built.map_err(|error| error.to_string())?, lock).await
        };
        let commands = async {
            let run = format!("redquorum run '{lock}' {flags} -- true");
            let run = outcome(self.host.run(&run).await);
            (run, outcome(self.host.run("redquorum status").await))
        };
        let (connect, request, (run, status)) = tokio::join!(connect, request, commands);
        [
            ("connect", connect),
            ("a request", request),
            ("run", run),
            ("status", status),
        ]
    }
}

pub async fn request(redlock: &Redlock, lock: &str) -> Result<(), String> {
    let guard = redlock.lock(lock).await;
    let released = guard.map_err(|error| error.to_string())?.release().await;
    released.map(drop).map_err(|error| error.to_string())
}

/// The output of a command that has failed, without the notices of a wait.
pub fn outcome(ran: Ran) -> Result<(), String> {
    let ran = ran.without(SECRET);
    let lines = ran.out.lines().chain(ran.err.lines());
    let lines = lines.filter(|line| !line.starts_with("redquorum: waiting for"));
    match ran.status {
        Some(0) => Ok(()),
        _ => Err(Vec::from_iter(lines).join("\n")),
    }
}

impl Row {
    /// Describes each way in which the user is let down.
    pub async fn flaws(self) -> Vec<String> {
        let name = self.name;
        let mut flaws = Vec::new();
        for (way, result) in User::new(&self.wrong).try_all(name, "-w 0s").await {
            let said = result.err().unwrap_or_else(|| "it works".to_owned());
            let is_helpful = said.matches(&self.cause).count() == 1
                && said.matches(self.remedy).count() == 1
                && said.matches("  unknown  ").count() < Incident::ALL.len()
                && !said.contains(SECRET);
            if !is_helpful {
                flaws.push(format!("{name}, {way}: {said}"));
            }
        }
        for (way, result) in User::new(&self.mended).try_all(name, "").await {
            let said = result.err();
            flaws.extend(said.map(|said| format!("{name}, {way} after the remedy: {said}")));
        }
        flaws
    }
}

#[track_caller]
pub fn assert_no_flaws(flaws: &[String]) {
    assert!(flaws.is_empty(), "{}", flaws.join("\n"));
}
