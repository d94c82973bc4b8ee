//! A password in the command's arguments does not stay in the process list.

use rustix::process::Pid;

use crate::shell::Host;
use crate::support::fleet::Fleet;

const PASSWORD: &str = "hunter2";

/// The arguments of this process and of its descendants.
fn arguments(host: &Host, pid: Pid) -> String {
    let children = host.read(&format!("/proc/{pid}/task/{pid}/children"));
    let children = children.split_whitespace();
    let children = children.map(|child| Pid::from_raw(child.parse().unwrap()).unwrap());
    let theirs: String = children.map(|child| arguments(host, child)).collect();
    host.read(&format!("/proc/{pid}/cmdline"))
        .replace('\0', " ")
        + "\n"
        + &theirs
}

#[track_caller]
fn assert_hides_password(host: &Host, pid: Pid, visible: &str) {
    let shown = arguments(host, pid);
    assert!(shown.contains(visible), "{shown}");
    assert!(!shown.contains(PASSWORD), "{shown}");
    assert_eq!(host.read(&format!("/proc/{pid}/comm")), "redquorum\n");
}

async fn host_with_password() -> (Host, Fleet, String) {
    let fleet = Fleet::start_with(1, &["--requirepass", PASSWORD]).await;
    let url = format!("redis://:{PASSWORD}@{}", fleet[0].addr());
    (Host::new(&[]), fleet, url)
}

#[tokio::test]
async fn no_spelling_shows_it_while_a_job_runs_or_waits() {
    for words in [
        "run a --masters URL",
        "run a --masters=URL",
        "--masters URL run a",
        "run a -m URL",
        "run a -qmURL",
        "run b -m URL -- redquorum run a -m URL",
    ] {
        let (host, _fleet, url) = host_with_password().await;
        let command = format!("redquorum {}", words.replace("URL", &url));
        let run = host.start(&format!("{command} -- sh -c 'env >variables; sh idle'"));
        host.pid("pid").await;
        assert_hides_password(&host, run.pid(), "watchdog");
        let variables = host.read("variables");
        assert!(!variables.contains(PASSWORD), "{variables}");
        assert!(!variables.contains("RESTARTED"), "{variables}");

        let waiter = host.start(&format!("redquorum run a -m {url} -- true 2>err"));
        host.wait_for("err", "waiting for").await;
        assert_hides_password(&host, waiter.pid(), "run a -m redis://*** -- true");
        host.write("stop", "");
        assert_eq!(run.status().await, Some(0));
        assert_eq!(waiter.status().await, Some(0));
    }
}

#[tokio::test]
async fn top_hides_it_in_each_kind_of_url() {
    let (host, _fleet, url) = host_with_password().await;
    let socket = format!("redis+unix://{}", host.path("socket").display());
    for urls in [
        url.replace("redis://:", "VALKEY://default:"),
        format!("{socket}?pass={PASSWORD}"),
        format!("{socket}1,{url},{socket}2"),
    ] {
        host.write("out", "");
        let top = host.start(&format!("redquorum top --json -m '{urls}' >out"));
        host.wait_for("out", "quorum").await;
        assert_hides_password(&host, top.pid(), "top --json");
    }
}

#[tokio::test]
async fn the_program_gets_its_own_arguments_and_input_unchanged() {
    let (host, _fleet, url) = host_with_password().await;
    let program = format!("sh -c 'cat; echo $0' {url}");
    let line = format!("echo input | redquorum run a -m {url} -- {program}");
    let ran = host.run(&line).await.gave(0, "");
    assert_eq!(ran.out, format!("input\n{url}\n"));
}

#[tokio::test]
async fn a_variable_cannot_replace_an_argument_that_was_not_hidden() {
    let (host, _fleet) = Host::with_masters(1).await;
    let line =
        "REDQUORUM_RESTARTED=$$ REDQUORUM_RESTARTED_5=other exec redquorum run a -- echo mine";
    assert_eq!(host.run(line).await.gave(0, "").out, "mine\n");
}
