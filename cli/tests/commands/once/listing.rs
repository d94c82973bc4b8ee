//! `list` and `who` beside many markers.

use redis::cmd;

use crate::shell::Host;
use crate::support::fleet::Fleet;
use crate::support::inspect::ask;

const TOKEN: &str = "h1:0123456789ab0f8fad5bd9cb469fa16570867728950e";

/// Stores committed markers. The `%d` in the name counts from 1.
pub async fn store_markers(fleet: &Fleet, name: &str, count: usize) {
    let fill = "for n = 1, ARGV[2] do redis.call('SETEX', ARGV[1]:format(n), 3600, ARGV[3]) end";
    let arguments = (name, count, format!("{TOKEN}-kept"));
    for url in fleet.urls() {
        let () = ask(&url, cmd("EVAL").arg(fill).arg(0).arg(&arguments)).await;
    }
}

#[tokio::test]
async fn markers_are_summed_up_by_job_unless_each_is_asked_for() {
    let (host, fleet) = Host::with_masters(3).await;
    store_markers(&fleet, "{send}:once:%d:run", 600).await;
    store_markers(&fleet, "{tick\x1b}:once:1000:%d000", 2).await;
    store_markers(&fleet, "{order:%03d}:once:charge:run", 600).await;
    let list = host.run("redquorum list").await.gave(0, "");
    let expected = r"lock  kind  in use  waiters  time left  holders

job         markers of runs
send        600
tick\u{1b}  2
order:001   1
order:002   1
order:003   1
order:004   1
order:005   1
order:006   1
order:007   1
order:008   1
(592 more)  592
add --markers to show each marker
";
    assert_eq!(list.out, expected);
    assert_eq!(list.err, "");
    let one = host.run("redquorum list order:600").await;
    one.gave(0, "order:600  1\n").without("send");
    let each = host.run("redquorum list --markers").await;
    assert_eq!(each.out.matches(" marker ").count(), 1202);
    let json = host.run("redquorum list --json").await.json();
    assert_eq!(json["locks"].as_array().unwrap().len(), 1202);
}

#[tokio::test]
async fn a_half_written_marker_is_not_buried() {
    let (host, fleet) = Host::with_masters(1).await;
    store_markers(&fleet, "{job}:once:%d:run", 64).await;
    let stuck = "{job}:once:stuck:run";
    fleet[0].run(&format!("SETEX {stuck} 600 {TOKEN}")).await;
    let who = host.run("redquorum who job").await.gave(0, stuck);
    who.gave(0, "at least (blocks this run)");
    let list = host.run("redquorum list").await.gave(0, "job  64\n");
    list.gave(0, stuck).gave(0, "h1 (blocks this run)");
}

#[tokio::test]
async fn a_lock_whose_name_resembles_a_marker_is_listed_as_a_lock() {
    let (host, _fleet) = Host::with_masters(1).await;
    for name in ["{a}:once:more", "a:once:b:run", "a}:once:b:run"] {
        let script = format!("redquorum run '{name}' --min-hold 1h -- true && redquorum list");
        host.run(&script).await.gave(0, name).without("marker");
    }
}

#[tokio::test]
async fn a_lock_whose_name_resembles_a_marker_has_no_run_in_json() {
    let (host, _fleet) = Host::with_masters(1).await;
    let script = "redquorum run 'a}:once:b:run' --min-hold 1h -- true && redquorum list --json";
    let lock = &host.run(script).await.json()["locks"][0];
    assert_eq!(lock["lock"], "a}:once:b:run");
    assert!(lock["run"].is_null(), "{lock}");
}
