//! `who`, `list` and `unlock`.

mod markers;
mod names;
mod origins;
mod scan;
mod unclear;
mod unlock_many;

use crate::shell::Host;
use crate::support::client;

#[tokio::test]
async fn all_kinds_are_shown_and_can_be_unlocked() {
    let (host, fleet) = Host::with_masters(3).await;
    let mut holders = Vec::new();
    for (number, lock) in ["a", "doc --shared", "gpu --permits 4", "gpu --permits 4"]
        .iter()
        .enumerate()
    {
        holders.push(host.start(&format!(
            "redquorum run {lock} --owner h{number} -- sh idle p{number} 2>err"
        )));
        host.pid(&format!("p{number}")).await;
    }
    let waiter = host.start("redquorum run a -q -- true");
    fleet.wait_until_queued("a", 1).await;
    host.run("redquorum who gpu")
        .await
        .gave(0, "h2 has permit")
        .gave(0, "h3 has permit");
    let listed = host.run("redquorum list --json").await.json();
    let row = |lock: &serde_json::Value| {
        format!(
            "{} {} {} {}",
            lock["lock"],
            lock["kind"],
            lock["holders"].as_array().unwrap().len(),
            lock["waiters"]
        )
    };
    let rows: Vec<_> = listed["locks"]
        .as_array()
        .unwrap()
        .iter()
        .map(row)
        .collect();
    assert_eq!(
        rows,
        [
            r#""a" "exclusive" 1 1"#,
            r#""doc" "shared" 1 0"#,
            r#""gpu" "permits" 2 0"#
        ]
    );
    host.run("redquorum list g")
        .await
        .gave(0, "permits")
        .without("doc");

    host.run("redquorum unlock a").await.gave(1, "--yes");
    host.run("redquorum unlock a -y --holder h9")
        .await
        .gave(65, "not a holder");
    host.run("redquorum unlock a -y")
        .await
        .gave(0, "h0 has")
        .gave(0, "may still be working");
    assert_eq!(
        (holders.remove(0).status().await, waiter.status().await),
        (Some(74), Some(0))
    );
    assert_eq!(
        host.run("redquorum unlock gpu -y --holder h2 --json")
            .await
            .json()["removed"],
        1
    );
    host.run("redquorum who gpu")
        .await
        .gave(0, "h3")
        .without("h2");
    host.run("redquorum unlock doc -y")
        .await
        .gave(0, "removed 1");
    host.run("redquorum unlock free")
        .await
        .gave(0, "nobody has");
}

#[tokio::test]
async fn names_and_labels_are_escaped() {
    let (host, fleet) = Host::with_masters(1).await;
    let odd = "odd\x1b[2J\u{9b}\u{202e}\r\nline";
    let redlock = client::connect(fleet.builder().owner(odd)).await;
    let assert_escaped = |text: String| {
        for raw in ["\x1b", "\u{9b}", "\u{202e}", "\r", "\nline"] {
            assert!(!text.contains(raw), "{text:?}");
        }
    };
    let _held = redlock.lock_all(["a", odd]).auto_extend().await.unwrap();
    for (command, status) in [
        ("who a", 0),
        ("list", 0),
        ("list --json", 0),
        ("unlock a", 1),
        ("run a -v -w 0s -- true", 75),
    ] {
        let ran = host
            .run(&format!("redquorum {command}"))
            .await
            .gave(status, "odd");
        assert_escaped(ran.out + &ran.err);
    }
    let _waiter = host.start("redquorum run a -v -- true 2>err");
    host.wait_for("err", r#"waiting for "a": held by odd"#)
        .await;
    assert_escaped(host.read("err"));
    assert_eq!(
        host.run("redquorum who a --json").await.json()["holders"][0]["owner"],
        odd
    );
}

#[tokio::test]
async fn a_label_with_colons_is_shown_and_selects_its_holder() {
    let (host, _fleet) = Host::with_masters(1).await;
    let label = "http://[::1]:80/a";
    let run = host.start(&format!(
        "redquorum run a --owner '{label}' -- sh idle 2>err"
    ));
    host.pid("pid").await;
    host.run("redquorum who a")
        .await
        .gave(0, &format!("{label} has \"a\" for another"));
    let listed = host.run("redquorum list --json").await.json();
    assert_eq!(listed["locks"][0]["holders"][0]["owner"], label);
    host.run("redquorum run a --wait 0s -- true")
        .await
        .gave(75, &format!("is held by {label}"));
    host.run(&format!("redquorum unlock a -y --holder '{label}'"))
        .await
        .gave(0, "removed 1 holder");
    assert_eq!(run.status().await, Some(74));
}

#[tokio::test]
async fn the_key_or_prefix_that_was_looked_at_is_named() {
    let (host, fleet) = Host::with_masters(1).await;
    let kept = host.run("redquorum run a --key-prefix lock: --min-hold 1h -- true");
    kept.await.gave(0, "");
    for command in ["who a", "unlock a", "list a"] {
        let ran = host.run(&format!("redquorum {command}")).await;
        ran.gave(0, "no --key-prefix is set");
    }
    fleet[0].run("SET p:data private").await;
    fleet[0].run("SETEX p:foreign 600 private").await;
    for (command, status, text) in [
        ("who a", 0, r#"nobody has "a" (key "p:a")"#),
        ("who a --json", 0, r#""key":"p:a""#),
        ("who data", 0, r#"the key "p:data""#),
        ("who foreign", 0, r#"the key "p:foreign""#),
        ("unlock a", 0, r#"nobody has "a" (key "p:a")"#),
        ("unlock a --json", 0, r#""key":"p:a""#),
        ("unlock a --once x", 0, r#"key "p:{a}:once:x:run""#),
        ("unlock data", 65, r#"the key "p:data""#),
        ("list", 0, r#"found no locks (key prefix "p:")"#),
        ("list a", 0, r#"starts with "a" (key prefix "p:")"#),
        ("list --json", 0, r#""key_prefix":"p:""#),
    ] {
        let script = format!("redquorum --key-prefix p: {command}");
        host.run(&script).await.gave(status, text);
    }
}
