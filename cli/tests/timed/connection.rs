//! The default timeouts leave a new client time to connect to another continent.

use std::time::Duration;

use futures::future::join_all;
use redquorum::Wait;

use crate::support::kind::Kind;
use crate::support::proxy::{Flow, Proxy};
use crate::support::sentinels::{GROUP, watching};
use crate::support::server::Server;
use crate::support::{self, client, machine};

#[tokio::test]
async fn the_first_try_of_a_new_client_reaches_a_distant_server_or_sentinel() {
    let _alone = machine::alone().await;
    let server = Server::start().await;
    let to_server = Proxy::in_front_of(server.addr()).await;
    let sentinel = watching(to_server.addr().port(), &[]).await;
    let to_sentinel = Proxy::in_front_of(sentinel.addr()).await;

    to_server.both(Flow::Delay(Duration::from_millis(125)));
    join_all(Kind::ALL.map(async |kind| {
        let redlock = client::cold(support::builder().masters([to_server.url()]));
        let name = format!("{kind:?}");
        let held = kind.call(&redlock, &name).size(2).acquire(Wait::No).await;
        drop(held.expect(&name));
    }))
    .await;

    for proxy in [&to_server, &to_sentinel] {
        proxy.both(Flow::Delay(Duration::from_millis(175)));
    }
    let builder = support::builder().sentinel(format!("redis://{GROUP}"), [to_sentinel.url()]);
    drop(client::cold(builder).lock("a").try_once().await.unwrap());
}
