//! New connections: a release waits for one, and a refused login is tried ever more rarely (P5).

use std::thread;
use std::time::{Duration, Instant};

use crate::runtimes::multiple::Master;
use crate::support::builder;
use crate::support::client::cold;
use crate::support::proxy::{Flow, Proxy};
use crate::support::runtime::{current_thread, multi_thread};
use crate::support::server::Server;
use crate::support::time::SECOND;
use crate::support::wait::eventually;

#[test]
fn a_release_waits_for_the_connection_that_is_made_anew() {
    let master = Master::start();
    let runtime = multi_thread();
    let lock = master.take(&runtime);
    // A connection that has stood for so long is made anew at once.
    thread::sleep(SECOND);
    // That takes a while.
    master.proxy.replies(Flow::Delay(SECOND / 50));
    let before = master.proxy.connections();
    master.proxy.reset();
    runtime.block_on(async {
        eventually("the loss is known", async || {
            master.proxy.connections() > before
        })
        .await;
        lock.release().await.unwrap();
    });
}

#[test]
fn a_release_right_after_the_connection_broke_waits_for_the_new_one() {
    let master = Master::start();
    let runtime = current_thread();
    let lock = master.take(&runtime);
    // A connection that has stood for so long is made anew at once.
    thread::sleep(SECOND);
    master.proxy.reset();
    runtime.block_on(lock.release()).unwrap();
}

/// The pauses double from 20 ms, so nine dials can't come sooner than this.
const TIME_FOR_NINE_DIALS: Duration = Duration::from_millis(5_000);

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p5_a_refused_login_is_tried_ever_more_rarely_and_works_once_the_server_has_it() {
    let check = async |is_connected: bool| {
        let server = Server::start().await;
        server
            .run("ACL SETUSER app on >old ~* allchannels +@all")
            .await;
        let proxy = Proxy::in_front_of(server.addr()).await;
        let file = server.dir().join("password");
        let builder = builder()
            .masters([format!("redis://app@{}", proxy.addr())])
            .password_file(&file);
        std::fs::write(&file, if is_connected { "old" } else { "new" }).unwrap();
        let began = Instant::now();
        let redlock = cold(builder);
        redlock.masters().await;
        std::fs::write(&file, "new").unwrap();

        // The first dial of each of the two connections waits for nothing.
        eventually("it keeps trying", async || proxy.connections() >= 2 + 9).await;
        assert!(
            began.elapsed() >= TIME_FOR_NINE_DIALS,
            "{is_connected}: {:?}",
            began.elapsed()
        );
        server.run("ACL SETUSER app >new").await;
        crate::support::client::until_healthy(&redlock).await;
    };
    tokio::join!(check(true), check(false));
}
