//! Passwords and tokens.

mod password_files;
mod providers;
mod secrets;

use std::time::{Duration, Instant};

use crate::support::builder;
use crate::support::client::cold;
use crate::support::proxy::Proxy;
use crate::support::server::Server;
use crate::support::wait::eventually;

async fn set_password(server: &Server, user: &str, password: &str) {
    server
        .run(&format!(
            "ACL SETUSER {user} reset on >{password} ~* allchannels +@all"
        ))
        .await;
}

fn url(server: &Server) -> String {
    format!("redis://app@{}", server.addr())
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
