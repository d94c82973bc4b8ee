//! `who` and `unlock` when the search for markers is not allowed, or takes long, as it does beside
//! many keys.

use crate::once::markers::store_markers;
use crate::shell::Host;
use crate::support::fleet::Fleet;
use crate::support::proxy::Proxy;
use crate::support::wait::eventually;

/// `web-1` holds the lock `a`, which has a marker. The proxy holds back every `SCAN`.
async fn held_lock() -> (Host, Fleet, Proxy) {
    let (host, fleet) = Host::with_masters(1).await;
    let kept = host.run("redquorum run a --owner web-1 --min-hold 1h -- true");
    kept.await.gave(0, "");
    store_markers(&fleet, "{a}:once:%d:run", 1).await;
    let proxy = fleet.proxies().await.remove(0);
    proxy.hold_requests_with("SCAN");
    (Host::new(&[proxy.url()]), fleet, proxy)
}

#[tokio::test]
async fn the_result_is_printed_before_the_search_for_markers() {
    for (command, result, markers) in [
        ("who a", "web-1 has \"a\"", "marker of a run"),
        ("unlock a -y", "removed 1 holder", "--once runs stay: 1"),
    ] {
        let (host, _fleet, proxy) = held_lock().await;
        let running = host.start(&format!("redquorum {command} >out 2>err"));
        eventually("it scans", async || proxy.is_holding()).await;
        assert!(host.read("out").contains(result), "{command}");
        proxy.release_held();
        assert_eq!(running.status().await, Some(0));
        assert!(host.read("out").contains(markers), "{command}");
        assert_eq!(host.read("out").lines().count(), 2);
    }
}

#[tokio::test]
async fn json_lacks_a_holder_that_left_during_the_search() {
    let (host, fleet, proxy) = held_lock().await;
    let (who, ()) = tokio::join!(host.run("redquorum who a --json"), async {
        eventually("it scans", async || proxy.is_holding()).await;
        fleet[0].run("DEL a").await;
        proxy.release_held();
    });
    let who = who.json();
    assert_eq!(who["state"], "free", "{who}");
    assert_eq!(who["markers"][0]["run"], "1", "{who}");
}

#[tokio::test]
async fn who_and_unlock_work_without_scan() {
    let (host, fleet) = Host::with_masters(1).await;
    fleet[0].run("ACL SETUSER default -scan").await;
    host.run("redquorum run job --owner h1 --min-hold 5m -- true")
        .await
        .gave(0, "");
    host.run("redquorum who job")
        .await
        .gave(0, "h1 has")
        .gave(0, "+scan");
    let who = host.run("redquorum who job --json").await.json();
    assert!(
        who["state"] == "held" && who["markers"].is_null() && who["markers_fault"].is_string(),
        "{who}"
    );
    host.run("redquorum unlock job -y")
        .await
        .gave(0, "removed 1");
}

#[tokio::test]
async fn a_master_that_does_not_finish_its_scan_is_named() {
    let (host, fleet) = Host::with_masters(3).await;
    let kept = host.run("redquorum run a --min-hold 1h -- true");
    kept.await.gave(0, "");
    let proxy = fleet.proxies().await.remove(0);
    let host = Host::new(&[proxy.url(), fleet[1].url(), fleet[2].url()]);
    let address = proxy.addr().to_string();
    for command in ["who a", "list", "top -n 1"] {
        proxy.hold_requests_with("SCAN");
        let text = host.run(&format!("redquorum {command}")).await;
        text.gave(0, &address);
        proxy.release_held();
        proxy.hold_requests_with("SCAN");
        let json = host
            .run(&format!("redquorum {command} --json"))
            .await
            .json();
        assert_eq!(json["missing_masters"][0]["address"], address, "{json}");
        proxy.release_held();
    }
}
