//! One host name leads to two unrelated servers, as when two Compose stacks share a network. Locks
//! are granted, so only `status` and the log can tell. `tests/logging/` checks the log.

use tokio::io::copy_bidirectional;
use tokio::net::TcpStream;

use super::helpers::peers::listen;
use crate::shell::Host;
use crate::support::fleet::Fleet;

const CAUSE: &str = "leads to several unrelated servers";

#[cfg(target_os = "linux")]
#[tokio::test]
async fn status_compares_the_servers_at_all_addresses_of_a_name() {
    use super::helpers::peers::relay;
    use crate::support::preload;

    let fleet = Fleet::start(2).await;
    let name_server = preload::name_server();
    let status = async |name: &str, servers: [usize; 2]| {
        let (first, address) = listen().await;
        let second = tokio::net::TcpListener::bind(("127.0.0.2", address.port()));
        relay(first, fleet[servers[0]].addr());
        relay(second.await.unwrap(), fleet[servers[1]].addr());
        let host = Host::new(&[format!("redis://{name}:{}", address.port())]);
        let mut command = host.command("redquorum status");
        let output = command.envs(name_server.environment()).output().await;
        let shown = String::from_utf8(output.unwrap().stdout).unwrap();
        assert_contains!(shown, "1 of 1 masters vote");
        shown.matches(CAUSE).count()
    };
    assert_eq!(status("both", [0, 1]).await, 1);
    assert_eq!(status("own", [0, 1]).await, 0);
    assert_eq!(status("both", [0, 0]).await, 0);
}

#[tokio::test]
async fn status_notices_a_balancer_that_alternates_between_servers() {
    let fleet = Fleet::start(2).await;
    let servers = [fleet[0].addr(), fleet[1].addr()];
    let (listener, address) = listen().await;
    tokio::spawn(async move {
        for server in servers.into_iter().cycle() {
            let (mut client, _) = listener.accept().await.unwrap();
            let mut server = TcpStream::connect(server).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut server).await });
        }
    });
    let host = Host::new(&[format!("redis://localhost:{}", address.port())]);
    let ran = host.run("redquorum status").await;
    ran.gave(0, CAUSE).gave(0, "a name of its own");
    let strict = "redquorum status --strict --accept-risk no-quarantine,identity";
    assert_ne!(host.run(strict).await.status, Some(0));

    let host = Host::new(&[format!("redis://localhost:{}", servers[0].port())]);
    host.run(strict).await.gave(0, "").without(CAUSE);
}
