//! The look-up of one master's name hangs. That costs the other masters nothing.

use std::time::{Duration, Instant};
use std::{env, fs};

use futures::future::join_all;

use crate::support::fleet::Fleet;
use crate::support::wait::{eventually, finished};
use crate::support::{self, client, preload, process};

/// Each client leaves a look-up hanging every second or two.
const CLIENTS: usize = 16;

#[tokio::test]
async fn a_hung_name_keeps_no_other_master_from_reconnecting() {
    if process::argument::<()>().is_none() {
        return run_with_hung_names().await;
    }
    let fleet = Fleet::start(2).await;
    let healthy = fleet
        .iter()
        .map(|server| format!("redis://up.invalid:{}", server.addr().port()));
    let urls = Vec::from_iter(healthy.chain(["redis://hung.invalid".into()]));
    let requests = (0..CLIENTS).map(|number| {
        let redlock = client::cold(support::builder().masters(&urls));
        redlock.lock(number.to_string()).auto_extend().into_future()
    });
    let guards = finished(join_all(requests)).await;

    let look_ups = || fs::read(env::var("LOOK_UPS").unwrap()).unwrap().len();
    eventually("look-ups pile up", async || look_ups() >= CLIENTS).await;
    for server in fleet.iter() {
        server.run("CLIENT KILL TYPE normal").await;
        server.run("CLIENT KILL TYPE pubsub").await;
    }
    let reset = Instant::now();
    for guard in guards.into_iter().map(Result::unwrap) {
        let is_extended = async || {
            assert_eq!(guard.loss(), None);
            reset.elapsed() + guard.remaining() > Duration::from_secs(10)
        };
        eventually("the lock is extended", is_extended).await;
    }
}

async fn run_with_hung_names() {
    let folder = tempfile::tempdir().unwrap();
    let library = preload::name_server();
    let look_ups = folder.path().join("look-ups");
    fs::write(&look_ups, "").unwrap();
    let mut test = process::this_test(&());
    test.envs(library.environment()).env("LOOK_UPS", look_ups);
    process::assert_passes(&mut test).await;
}
