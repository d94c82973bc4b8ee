//! A library in `LD_PRELOAD` starts threads before `main`, which could take the command's signals.

use rustix::process::Signal;

use crate::pty::{CTRL_C, CTRL_Z, PROMPT, Terminal};
use crate::session;
use crate::shell::{Host, preloading};
use crate::support::preload;

#[tokio::test]
async fn the_command_exits_and_releases_its_lock() {
    let (host, fleet) = Host::with_masters(1).await;
    for library in [
        preload::threads(1),
        preload::threads(64),
        preload::thread_that_unblocks_signals(),
    ] {
        let env = preloading(&library);
        let line = format!("{env} redquorum run a --ttl 1h -- sh -c 'exit 7'");
        host.run(&line).await.gave(7, "");
        assert_eq!(fleet[0].get("a").await, None);
    }
}

#[tokio::test]
async fn each_signal_is_forwarded_once_and_ends_a_waiter() {
    let (host, fleet) = Host::with_masters(1).await;
    let library = preload::threads(2);
    let command = format!("{} redquorum run a --ttl 1h -q --", preloading(&library));
    let signals = [Signal::HUP, Signal::USR1, Signal::INT, Signal::TERM];
    let traps = signals.map(|signal| format!("trap 'echo {0} >>got' {0}", signal.as_raw()));
    host.write("job", traps.join("; ") + "; . ./idle; exit 3");
    let run = session::start(&host, &format!("{command} env -u LD_PRELOAD sh job 2>err"));
    host.pid("pid").await;

    let waiter = host.start(&format!("{command} true 2>err"));
    fleet.wait_until_queued("a", 1).await;
    waiter.signal(Signal::TERM);
    assert_eq!(waiter.status().await, Some(143));

    let mut expected = String::new();
    for signal in signals {
        run.signal(signal);
        expected += &format!("{}\n", signal.as_raw());
        host.wait_for("got", &expected).await;
    }
    host.write("stop", "");
    assert_eq!(run.status().await, Some(3));
    assert_eq!(host.read("got"), expected);
    assert_eq!(fleet[0].get("a").await, None);
}

#[tokio::test]
async fn the_program_inherits_the_library_and_nothing_of_the_restart() {
    let (host, _fleet) = Host::with_masters(1).await;
    let library = preload::threads(1);
    let program = "sh -c 'env; exec grep Threads /proc/self/status'";
    let line = format!("{} redquorum run a -- {program}", preloading(&library));
    let ran = host.run(&line).await;
    ran.gave(0, "Threads:\t2\n").without("RESTARTED");
}

#[tokio::test]
async fn keys_work_on_a_terminal_and_top_restores_it() {
    let (host, _fleet) = Host::with_masters(1).await;
    let library = preload::threads(2);
    let env = preloading(&library);
    let mut terminal = Terminal::open(&host).await;
    let line = format!("{env} redquorum run a -- env -u LD_PRELOAD sh ask\n");
    terminal.send(&line, "asking").await;
    terminal.send(CTRL_Z, "suspended").await;
    terminal.expect(PROMPT).await;
    terminal.send("fg\nit\n", "got-it").await;
    terminal.expect_status(0).await;

    for flags in ["", "--json"] {
        let line = format!("{env} redquorum top {flags}\n");
        terminal.send(&line, "redquorum top").await;
        terminal.expect("master").await;
        terminal.send(CTRL_C, "").await;
        terminal.expect_status(130).await;
        assert!(terminal.is_restored());
    }
}
