//! Clients that want the holder's locks.

use std::process::Stdio;

use futures::future::join_all;
use redquorum::{Redlock, Wait};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::sleep;

use crate::SECOND;
use crate::target::Target;

/// Tries each lock five times a second, until it has had them all.
pub async fn current(redlock: &Redlock, mut names: Vec<String>, granted: impl Fn(&str)) {
    while !names.is_empty() {
        let attempts = names.into_iter().map(async |name| {
            match redlock.lock(&name).wait(Wait::No).await {
                Ok(_guard) => granted(&name),
                Err(_) => return Some(name),
            }
            None
        });
        names = join_all(attempts).await.into_iter().flatten().collect();
        sleep(SECOND / 5).await;
    }
}

/// Waits for each lock with the last release, until it has had them all.
pub async fn released(target: &Target, names: Vec<String>, granted: impl Fn(&str)) {
    let program = format!(
        "{}/../target/debug/contender-released",
        env!("CARGO_MANIFEST_DIR")
    );
    let mut contender = Command::new(program)
        .args([target.topology, &target.urls.join(",")])
        .args(names)
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("scripts/build-released has run");
    let mut lines = BufReader::new(contender.stdout.take().unwrap()).lines();
    while let Some(name) = lines.next_line().await.unwrap() {
        granted(&name);
    }
    assert!(contender.wait().await.unwrap().success());
}
