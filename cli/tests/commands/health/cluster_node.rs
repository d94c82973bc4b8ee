//! A cluster node as a plain master. It works if it serves all slots, but the command then uses
//! other keys than a service that is configured with the cluster.

use crate::shell::Host;
use crate::support::client;
use crate::support::shards::Shards;

const WARNING: &str = "it is a cluster node";

#[tokio::test]
async fn each_subcommand_warns_once_unless_the_risk_is_accepted() {
    let shards = Shards::start(1, 0).await;
    let service = client::connect(support::builder().cluster(shards.urls(), 1)).await;
    let _held = service.lock("job").auto_extend().await.unwrap();
    let host = Host::new(&shards.urls());
    for command in [
        "run job -- true",
        "run job --quiet -- true",
        "run job --json -- true",
        "run job --shared -- true",
        "who job",
        "unlock job --yes",
        "list",
        "top -n 1",
    ] {
        let ran = host.run(&format!("redquorum {command}")).await;
        let ran = ran.gave(0, "--accept-risk key-prefix)");
        assert_eq!(ran.err.matches(WARNING).count(), 1, "{command}: {ran:?}");
        let accepted = format!("redquorum --accept-risk key-prefix {command}");
        host.run(&accepted).await.gave(0, "").without(WARNING);
    }
}

#[tokio::test]
async fn status_warns_without_other_clients_and_the_remedy_works() {
    let shards = Shards::start(1, 0).await;
    let urls = shards.urls();
    let strict = "redquorum status --strict --no-quarantine --accept-risk no-quarantine";
    let ran = Host::new(&urls).run(strict).await;
    ran.gave(78, WARNING).gave(78, "no-quarantine,key-prefix)");

    let host = Host::with_config(format!("[cluster]\nnodes = {urls:?}\nmasters = 1"));
    for command in [strict, "redquorum run job --no-quarantine -- true"] {
        host.run(command).await.gave(0, "").without(WARNING);
    }
}
