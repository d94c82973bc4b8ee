//! What `who`, `list` and `unlock` say when the masters differ or can't be read.

use crate::shell::Host;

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
async fn leftovers_that_block_a_lock_are_shown_and_can_be_unlocked() {
    let (host, fleet) = Host::with_masters(3).await;
    for (number, server) in fleet.iter().take(2).enumerate() {
        let token = format!("h{number}:0123456789ab0000000000004000800000000000000{number}");
        server.run(&format!("SETEX a 600 {token}")).await;
    }
    let run = "redquorum run a -w 0s -- true";
    host.run(run).await.gave(75, "");
    for command in ["redquorum who a", "redquorum list"] {
        host.run(command)
            .await
            .gave(0, "h0")
            .gave(0, "h1")
            .gave(0, "(leftover)");
    }
    let who = host.run("redquorum who a --json").await.json();
    assert!(
        who["state"] == "unclear" && who["holders"][0]["state"] == "leftover",
        "{who}"
    );
    host.run("redquorum unlock a -y").await.gave(0, "removed 2");
    host.run(run).await.gave(0, "");
}
