//! The scripts for the command. Each step starts one process, and waits for its end.

use std::env;
use std::fs;
use std::path::PathBuf;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use redquorum::HoldError;
use tokio::process::Command;
use tokio::time::timeout;

use crate::Row;
use crate::library::{all, hold_shared};
use crate::scene::{Pass, Scene, TTL};

/// The round trips that open a connection. The relay does not delay TCP's own handshake.
const CONNECT: usize = 2;

const BUSY: i32 = 75;
const BETWEEN_SAMPLES: Duration = Duration::from_millis(2);

pub const ROWS: &[Row] = &[
    Row {
        name: "command-run",
        about: "`run` beside 2, 100 and 1 000 readers, permits and markers",
        script: |scene| Box::pin(run(scene)),
    },
    Row {
        name: "command-admin",
        about: "the other subcommands, on 2, 100 and 1 000 locks, readers and permits",
        script: |scene| Box::pin(admin(scene)),
    },
];

async fn run(scene: &mut Scene) {
    let rival = scene.rival.clone();
    let size = scene.size;
    let _readers = hold_shared(&rival, size).await;
    step(scene, "run report -- true", 2, 0).await;
    step(scene, "run stock --shared -- true", 2, 0).await;
    step(scene, "run stock -n -- true", 2, BUSY).await;

    let _others = rival.lock("gpu").some_of(size - 1, size).await;
    let permit = format!("run gpu -n --permits {size} -- true");
    step(scene, &permit, 3, 0).await;
    let _last = rival.lock("gpu").one_of(size).await;
    step(scene, &permit, 3, BUSY).await;

    let earlier_runs = all(scene.names(), |name| {
        let once = rival.lock(name).once("first", TTL);
        once.run(async |_| Ok::<_, HoldError>(()))
    });
    drop(earlier_runs.await.expect("free locks"));
    for (job, needs) in [
        ("mail --once 1", 5),
        ("bill --once-per 1d --until-success", 4),
    ] {
        let line = format!("run {job} -- true");
        step(scene, &line, needs, 0).await;
        step(scene, &line, 3, BUSY).await;
    }
}

async fn admin(scene: &mut Scene) {
    let rival = scene.rival.clone();
    let size = scene.size;
    let _locks = rival.lock_all(scene.names()).await.expect("free locks");
    let _readers = hold_shared(&rival, size).await;
    let _permits = rival.lock("gpu").some_of(size, size).await;
    step(scene, "status", 2, 0).await;
    step(scene, "list", 2, 0).await;
    for name in ["order:000000", "stock", "gpu"] {
        step(scene, &format!("who {name}"), 2, 0).await;
        step(scene, &format!("unlock {name} --yes"), 3, 0).await;
    }
}

/// Measures a command line that must exit with `status`, and that `needs` so many round trips once
/// it is connected.
async fn step(scene: &mut Scene, line: &str, needs: usize, status: i32) {
    let mut command = Command::new(program());
    command
        .env_clear()
        .envs(env::var_os("PATH").map(|path| ("PATH", path)))
        .env("REDQUORUM_MASTERS", scene.urls.join(","))
        .env("REDQUORUM_MAX_TTL", format!("{}s", TTL.as_secs()))
        .arg("--no-quarantine")
        .args((scene.pass == Pass::Logged).then_some("--verbose"))
        .args(line.split(' '));
    let name = format!("`{line}` ({status})");
    let costs = scene.step(&name, CONNECT + needs, execute(command, status));
    if let Some(Costs { memory, log }) = costs.await {
        let step = scene.steps.last_mut().expect("a step was measured");
        (step.memory, step.log) = (memory, log);
    }
}

/// Of a process, in bytes.
struct Costs {
    memory: f64,
    log: f64,
}

async fn execute(mut command: Command, status: i32) -> Result<Costs, String> {
    command.stdin(Stdio::null());
    command.stdout(Stdio::null()).stderr(Stdio::piped());
    let child = command.spawn().expect("the command starts");
    let pid = child.id().expect("a new process");
    let mut ending = pin!(child.wait_with_output());
    let mut memory = 0.0;
    let output = loop {
        memory = peak_memory(pid).unwrap_or(memory);
        if let Ok(output) = timeout(BETWEEN_SAMPLES, &mut ending).await {
            break output.expect("the command ends");
        }
    };
    if output.status.code() != Some(status) {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{}: {stderr}", output.status));
    }
    let log = output.stderr.len() as f64;
    Ok(Costs { memory, log })
}

/// The most bytes that a running process has had resident. Only Linux says so.
fn peak_memory(pid: u32) -> Option<f64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let (_, rest) = status.split_once("VmHWM:")?;
    let kibibytes: f64 = rest.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes * 1024.0)
}

/// The command that was built with this benchmark's profile.
fn program() -> PathBuf {
    let benchmark = env::current_exe().expect("this program's path");
    let program = benchmark.with_file_name("../redquorum");
    assert!(
        program.exists(),
        "first run: cargo build -p redquorum-cli --release"
    );
    program
}
