//! A cluster node as a plain master. Even if it serves all slots, the command would use other keys
//! than a service that is configured with the cluster.

use crate::shell::Host;
use crate::support::client;
use crate::support::shards::Shards;

const WARNING: &str = "it is one node of a cluster";

#[tokio::test]
async fn run_is_refused_and_the_other_subcommands_warn_unless_the_risk_is_accepted() {
    let shards = Shards::start(1, 0).await;
    let service = client::connect(support::builder().cluster(shards.urls(), 1)).await;
    let _held = service.lock("job").auto_extend().await.unwrap();
    let host = Host::new(&shards.urls());
    for (command, status) in [
        ("run job -- true", 69),
        ("run job --quiet -- true", 69),
        ("run job --json -- true", 69),
        ("run job --shared -- true", 69),
        ("who job", 0),
        ("unlock job --yes", 0),
        ("list", 0),
        ("top -n 1", 0),
    ] {
        let ran = host.run(&format!("redquorum {command}")).await;
        let ran = ran.gave(status, "--accept-risk key-prefix)");
        let ran = ran.gave(status, "stop all clients first");
        assert_eq!(ran.err.matches(WARNING).count(), 1, "{command}: {ran:?}");
        let accepted = format!("redquorum --accept-risk key-prefix {command}");
        host.run(&accepted).await.gave(0, "").without(WARNING);
    }
}

#[tokio::test]
async fn status_fails_without_other_clients_and_the_remedy_works() {
    let shards = Shards::start(1, 0).await;
    let urls = shards.urls();
    let strict = "redquorum status --strict --no-quarantine --accept-risk no-quarantine";
    let ran = Host::new(&urls).run(strict).await;
    ran.gave(69, WARNING).gave(69, "no-quarantine,key-prefix)");

    let host = Host::with_config(format!("[cluster]\nnodes = {urls:?}\nmasters = 1"));
    for command in [strict, "redquorum run job --no-quarantine -- true"] {
        host.run(command).await.gave(0, "").without(WARNING);
    }
}
