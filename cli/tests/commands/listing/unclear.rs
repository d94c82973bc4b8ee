//! What `who`, `list` and `unlock` say when the masters differ or can't be read.

use crate::pty::Terminal;
use crate::shell::Host;
use crate::support::fleet::Fleet;
use crate::support::shards::Shards;

#[tokio::test]
async fn masters_that_cannot_be_read_are_not_said_to_disagree() {
    for masters in [1, 5] {
        let (host, fleet) = Host::with_masters(masters).await;
        let kept = host.run("redquorum run a --min-hold 1h -- true");
        kept.await.gave(0, "");
        for (denied, cause) in [("-@scripting", "eval"), ("-pttl", "pttl")] {
            fleet
                .run(&format!("ACL SETUSER default +@all {denied}"))
                .await;
            let who = host.run("redquorum who a").await.without("changing hands");
            assert!(who.out.contains(cause), "{who:?}");
            let who = host.run("redquorum who a --json").await.json();
            assert_eq!(who["state"], "unclear");
            assert!(who["fault"].as_str().unwrap().contains(cause), "{who}");
        }
    }
}

#[tokio::test]
async fn a_lock_may_be_changing_hands_if_the_masters_differ() {
    let (host, fleet) = Host::with_masters(3).await;
    fleet[0].run("SETEX a 600 one").await;
    fleet[1].run("SETEX a 600 other").await;
    let who = host.run("redquorum who a").await;
    who.gave(0, "changing hands").gave(0, r#"key "a""#);
}

#[tokio::test]
async fn who_says_that_it_could_not_read_the_permits() {
    let (host, fleet) = Host::with_masters(1).await;
    let _holder = host.start("redquorum run a --permits 2 -- sh idle 2>err");
    host.pid("pid").await;
    fleet[0].run("ACL SETUSER default -pttl").await;
    host.run("redquorum who a")
        .await
        .gave(0, "permits are not shown");
}

#[tokio::test]
async fn a_cluster_node_as_a_plain_master_is_not_said_to_have_no_locks() {
    const FAULT: &str = "one node of a cluster";
    let (shards, fleet) = tokio::join!(Shards::start(3, 0), Fleet::start(2));
    // Only one of the nodes has the slot of the key, and answers reads of it.
    for node in shards.urls() {
        let host = Host::new(&[node]);
        for command in ["top -n 1", "top", "top --json", "list", "list --json"] {
            let ran = host.run(&format!("redquorum {command}")).await;
            assert_eq!(ran.gave(69, FAULT).out, "");
        }
        host.run("redquorum unlock a -y").await.gave(69, "");
        let who = host.run("redquorum who a --json").await.gave(0, FAULT);
        assert_eq!(who.json()["state"], "unclear");
    }

    let host = Host::new(&shards.urls()[..1]);
    let mut terminal = Terminal::open(&host).await;
    terminal.send("TERM=xterm redquorum top\n", FAULT).await;
    terminal.expect_status(69).await;
    assert!(terminal.is_restored());

    let host = Host::new(&[&fleet.urls()[..], &shards.urls()[..1]].concat());
    host.run("redquorum list").await.gave(0, "found no locks");
}
