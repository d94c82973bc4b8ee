//! Each name that is printed can be pasted back, and one that no lock can have is refused.

use std::collections::BTreeSet;

use redquorum::{HoldError, Outcome};

use crate::shell::{Host, quoted};
use crate::support::client;
use crate::support::wait::LONG_TTL;

#[tokio::test]
async fn each_printed_name_finds_its_lock() {
    let (host, fleet) = Host::with_masters(1).await;
    let redlock = fleet.client().await;
    let names: [&[u8]; 7] = [
        b"-a", b"a\0\xfe", b"a\0\xff", br"b\xff", br"c\d", b"e\n", b"f ",
    ];
    let _held = redlock.lock_all(names).ttl(LONG_TTL).await.unwrap();
    let column = |text: &str, skipped, column| -> Vec<String> {
        let rows = text.trim_end().lines().skip(skipped);
        let cells = rows.map(|row| row.split_whitespace().nth(column).unwrap().to_owned());
        cells.collect()
    };
    let listed = column(&host.run("redquorum list").await.out, 1, 0);
    assert_eq!(listed.len(), names.len());
    let top = host.run("redquorum top -n 1").await;
    // `top` sorts by age, and `list` by name.
    let watched = BTreeSet::from_iter(column(&top.out, 4, 1));
    assert_eq!(watched, BTreeSet::from_iter(listed.clone()));
    for (name, printed) in names.into_iter().zip(listed) {
        let run = async |command| {
            host.run(&format!("redquorum {command} {}", quoted(&printed)))
                .await
        };
        run("who").await.gave(0, &format!("has \"{printed}\" for"));
        for command in ["list --json", "top -n 1 --json"] {
            let locks = &run(command).await.json()["locks"];
            assert!(
                locks[0]["lock_escaped"] == printed && locks[1].is_null(),
                "{locks}"
            );
        }
        run("unlock -y").await.gave(0, "removed 1");
        assert_eq!(fleet[0].get(name).await, None);
    }
}

#[tokio::test]
async fn the_printed_command_removes_the_marker_of_a_binary_job() {
    let (host, fleet) = Host::with_masters(1).await;
    let job = fleet.client().await.lock(b"job\xff").once_every(LONG_TTL);
    let ran = job.run(async |_| Ok::<_, HoldError>(())).await;
    assert_eq!(ran.unwrap(), Outcome::Ran(()));
    let advice = host.run(r"redquorum unlock 'job\xff' -y").await.out;
    let command = advice[advice.find("redquorum unlock").expect(&advice)..].trim();
    host.run(&format!("{command} -y"))
        .await
        .gave(0, "removed 1");
}

#[tokio::test]
async fn a_printed_holder_can_be_unlocked() {
    let (host, fleet) = Host::with_masters(1).await;
    let labelled = client::connect(fleet.builder().owner("web\t1")).await;
    for redlock in [labelled, fleet.client().await] {
        let _held = redlock.lock("a").ttl(LONG_TTL).await.unwrap();
        let top = host.run("redquorum top -n 1").await.out;
        let row = top.lines().nth(4).unwrap();
        let holder = quoted(row.split_whitespace().nth(2).unwrap());
        let unlock = format!("redquorum unlock a -y --holder {holder}");
        host.run(&unlock).await.gave(0, "removed 1");
    }
}

#[tokio::test]
async fn a_name_that_is_too_long_for_a_lock_is_refused_briefly_before_any_read() {
    let (host, fleet) = Host::with_masters(1).await;
    host.write("name", "x".repeat(100_000));
    for command in [
        "who",
        "who --json",
        "unlock",
        "unlock a --once",
        "list",
        "top -n 1",
    ] {
        let ran = host.run(&format!("redquorum {command} $(cat name)")).await;
        let ran = ran.gave(65, "no lock has more than 8192");
        assert!(ran.out.is_empty() && ran.err.len() < 200, "{ran:?}");
    }
    assert_eq!(fleet[0].calls(&["scan", "pttl"]).await, 0);
}

#[tokio::test]
async fn who_accepts_the_name_that_run_prints() {
    let (host, _fleet) = Host::with_masters(1).await;
    for name in [r"App\Job", "say \"hi\"", "a\tb", "a\u{200d}b"] {
        let run = format!("redquorum run {} --once v1 -- true", quoted(name));
        host.run(&run).await.gave(0, "");
        let said = host.run(&run).await.gave(75, "has already run").err;
        let (_, rest) = said.split_once('"').unwrap();
        let (printed, _) = rest.split_once("\" has already run").unwrap();
        let who = format!("redquorum who {}", quoted(printed));
        host.run(&who).await.gave(0, "marker of a run");
    }
}
