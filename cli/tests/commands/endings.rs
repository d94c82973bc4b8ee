//! Every way in which a program can end, and whether a daemon that it has started may outlive the lock.

use rustix::process::{Signal, kill_process};

use crate::pty::{CTRL_BACKSLASH, CTRL_C, PROMPT, Terminal};
use crate::session;
use crate::shell::Host;
use crate::support::process::is_running;
use crate::support::wait::eventually;

/// This worker is a daemon, so only `run` can end it.
const START_WORKER: &str = "ulimit -c 0; echo $PPID >supervisor; echo $$ >program
    bash detach sh idle worker &";

/// The watchdog learns of a new session only at its next scan, so this worker stays in the group.
const START_WORKER_IN_GROUP: &str = "echo $PPID >supervisor; echo $$ >program
    (trap '' HUP; exec sh idle worker) &";

const FORWARDED: [Signal; 7] = [
    Signal::HUP,
    Signal::INT,
    Signal::QUIT,
    Signal::TERM,
    Signal::USR1,
    Signal::USR2,
    Signal::ALARM,
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Place {
    NoTerminal,
    /// The job has the terminal, so keys don't signal `run`.
    Foreground,
    /// `run` has the terminal, because the job's input is redirected.
    BesideTerminal,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Cause {
    Nothing,
    ToCommand(Signal),
    ToProgram(Signal),
    Key(&'static str),
}

#[derive(Clone, Copy, Debug)]
struct Ending {
    cause: Cause,
    /// The status with which the program exits, or `None` if it does not trap the signal.
    code: Option<u8>,
}

impl Ending {
    fn all(place: Place) -> Vec<Self> {
        let mut causes = Vec::from(FORWARDED.map(Cause::ToCommand));
        causes.push(Cause::ToProgram(Signal::TERM));
        if place != Place::NoTerminal {
            causes.extend([CTRL_C, CTRL_BACKSLASH].map(Cause::Key));
        }
        let signalled = causes
            .into_iter()
            .flat_map(|cause| [None, Some(0), Some(1)].map(|code| (cause, code)));
        let exits = [0, 1, 129, 130, 131, 143, 255].map(|code| (Cause::Nothing, Some(code)));
        let killed = [
            Cause::ToProgram(Signal::KILL),
            Cause::ToCommand(Signal::KILL),
            Cause::ToCommand(Signal::VTALARM),
        ];
        let all = signalled
            .chain(exits)
            .chain(killed.map(|cause| (cause, None)));
        all.map(|(cause, code)| Self { cause, code }).collect()
    }

    /// A killed command releases nothing, and leaves the job to its watchdog.
    fn kills_command(self) -> bool {
        matches!(self.cause, Cause::ToCommand(signal) if !FORWARDED.contains(&signal))
    }

    fn script(self) -> String {
        match (self.cause, self.code) {
            _ if self.kills_command() => format!("{START_WORKER_IN_GROUP} exec sleep 100"),
            (_, None) => format!("{START_WORKER} exec sleep 100"),
            (Cause::Nothing, Some(code)) => {
                format!(
                    "{START_WORKER} while [ -e idle -a ! -e go ]; do sleep 0.01; done; exit {code}"
                )
            }
            (_, Some(code)) => {
                format!("trap 'exit {code}' HUP INT QUIT TERM USR1 USR2 ALRM; {START_WORKER} wait")
            }
        }
    }

    /// The few endings that look like that of a program which has started a daemon on purpose.
    fn leaves_worker(self, place: Place, is_single_child: bool) -> bool {
        let may_mean_reload = |signal| match signal {
            Signal::HUP | Signal::QUIT => place == Place::NoTerminal,
            _ => [Signal::USR1, Signal::USR2, Signal::ALARM].contains(&signal),
        };
        match (self.cause, self.code) {
            (Cause::Nothing | Cause::ToProgram(_), Some(0)) => true,
            (Cause::Nothing | Cause::ToProgram(_), Some(1 | 255)) => !is_single_child,
            (Cause::ToCommand(signal), Some(0)) => !is_single_child && may_mean_reload(signal),
            _ => false,
        }
    }

    /// Returns whether the worker is still running after the command has ended.
    async fn play(self, host: &Host, mut terminal: Option<&mut Terminal>, command: &str) -> bool {
        for file in ["supervisor", "program", "worker", "go"] {
            let _ = std::fs::remove_file(host.path(file));
        }
        host.write("job", self.script());
        let run = match &mut terminal {
            Some(terminal) => {
                terminal.send(&format!("{command}\n"), "").await;
                None
            }
            None => Some(session::start(host, command)),
        };
        let worker = host.pid("worker").await;
        let program = host.pid("program").await;
        if self.code.is_none() {
            // Some shells ignore SIGQUIT.
            let name = format!("/proc/{program}/comm");
            host.wait_for(&name, "sleep").await;
        }
        match self.cause {
            Cause::Nothing => host.write("go", ""),
            Cause::ToCommand(signal) => kill_process(host.pid("supervisor").await, signal).unwrap(),
            Cause::ToProgram(signal) => kill_process(program, signal).unwrap(),
            Cause::Key(key) => terminal.as_mut().unwrap().send(key, "").await,
        }
        match run {
            Some(run) => drop(run.status().await),
            None => terminal.unwrap().expect(PROMPT).await,
        }
        let is_left = !self.kills_command() && is_running(worker);
        if is_left {
            kill_process(worker, Signal::KILL).unwrap();
        }
        eventually("the worker ends", async || !is_running(worker)).await;
        is_left
    }
}

async fn check_all_endings(place: Place) {
    tokio::join!(check_with(place, ""), check_with(place, "--single-child"));
}

async fn check_with(place: Place, option: &str) {
    let (host, _fleet) = Host::with_masters(1).await;
    let mut terminal = match place {
        Place::NoTerminal => None,
        Place::Foreground | Place::BesideTerminal => Some(Terminal::open(&host).await),
    };
    let input = match place {
        Place::BesideTerminal => "</dev/null",
        Place::NoTerminal | Place::Foreground => "",
    };
    let mut flaws = Vec::new();
    for (number, ending) in Ending::all(place).into_iter().enumerate() {
        let command =
            format!("redquorum run a{number}{option} --ttl 1h {option} -- sh job {input} 2>err");
        let is_left = ending.play(&host, terminal.as_mut(), &command).await;
        if is_left != ending.leaves_worker(place, !option.is_empty()) {
            flaws.push(format!("{ending:?} {option}: worker left: {is_left}"));
        }
        let is_explained = host
            .read("err")
            .contains("before the program exited with 0");
        let was_ended = !is_left && ending.code == Some(0);
        if is_explained != was_ended {
            flaws.push(format!("{ending:?} {option}: explained: {is_explained}"));
        }
        let is_reported = host.read("err").contains("without the lock");
        if is_reported != (is_left && !option.is_empty()) {
            flaws.push(format!("{ending:?} {option}: warning: {is_reported}"));
        }
    }
    assert!(flaws.is_empty(), "{}", flaws.join("\n"));
}

#[tokio::test]
async fn without_a_terminal_only_a_normal_exit_leaves_a_worker() {
    check_all_endings(Place::NoTerminal).await;
}

#[tokio::test]
async fn in_the_foreground_only_a_normal_exit_leaves_a_worker() {
    check_all_endings(Place::Foreground).await;
}

#[tokio::test]
async fn beside_a_terminal_only_a_normal_exit_leaves_a_worker() {
    check_all_endings(Place::BesideTerminal).await;
}

/// Starts a daemon, runs `then` once the file `next` appears, and exits with 0 after `stop`.
fn write_starter(host: &Host, traps: &str, then: &str) {
    let script = format!(
        "{traps}
        trap 'echo >>resized' WINCH
        bash detach sh -c 'echo $$ >daemon; while [ -e idle ]; do sleep 0.1; done' >/dev/null 2>&1 &
        until [ ! -e idle -o -e stop ]; do
            [ -e next ] && rm next && {{ {then}; echo >changed; }}
            echo >looping; sleep 0.01
        done
        exit 0"
    );
    host.write("job", script);
    host.write("start", r#"echo $$ >supervisor; exec "$@" 2>err"#);
}

/// Returns when `run` has dealt with all earlier signals, and has looked at the program again.
async fn catch_up(host: &Host) {
    host.wait_for("looping", "\n").await;
    host.write("resized", "");
    kill_process(host.pid("supervisor").await, Signal::WINCH).unwrap();
    host.wait_for("resized", "\n").await;
}

async fn daemon_stays(host: &Host) -> bool {
    let (daemon, supervisor) = (host.pid("daemon").await, host.pid("supervisor").await);
    host.write("stop", "");
    eventually("run ends", async || !is_running(supervisor)).await;
    is_running(daemon)
}

async fn start_on_terminal(host: &Host, wrapper: &str) -> Terminal {
    let mut terminal = Terminal::open(host).await;
    let line = format!("sh start redquorum run a --ttl 1h -- {wrapper} sh job\n");
    terminal.send(&line, "").await;
    host.pid("daemon").await;
    catch_up(host).await;
    terminal
}

#[tokio::test]
async fn a_daemon_stays_after_a_ctrl_c_that_the_program_ignores_or_never_gets() {
    let mut killed = Vec::new();
    for (traps, wrapper) in [("trap '' INT", ""), ("", "timeout 1h"), ("", "setsid")] {
        let (host, _fleet) = Host::with_masters(1).await;
        write_starter(&host, traps, ":");
        let mut terminal = start_on_terminal(&host, wrapper).await;
        terminal.send(CTRL_C, "^C").await;
        if !daemon_stays(&host).await {
            killed.push((traps, wrapper));
        }
        terminal.expect_status(0).await;
    }
    assert_eq!(killed, []);
}

#[tokio::test]
async fn a_daemon_stays_after_a_hangup_under_nohup() {
    let (host, _fleet) = Host::with_masters(1).await;
    write_starter(&host, "", ":");
    let terminal = start_on_terminal(&host, "nohup").await;
    let _shell = terminal.hang_up();
    // The shell does the same, but at an unknown time.
    kill_process(host.pid("supervisor").await, Signal::HUP).unwrap();
    catch_up(&host).await;
    assert!(daemon_stays(&host).await);
}

#[tokio::test]
async fn a_daemon_stays_after_sighup_to_a_single_child_under_nohup() {
    let (host, _fleet) = Host::with_masters(1).await;
    write_starter(&host, "", ":");
    let command = "sh start redquorum run a --ttl 1h --single-child -- nohup sh job";
    let run = session::start(&host, command);
    catch_up(&host).await;
    run.signal(Signal::HUP);
    catch_up(&host).await;
    assert!(daemon_stays(&host).await);
    assert_eq!(run.status().await, Some(0));
}

#[tokio::test]
async fn ctrl_c_counts_by_what_the_program_did_with_it_at_the_time() {
    let ignore_from_now = r#"trap 'trap "" INT; echo >caught' INT"#;
    for is_typed_again in [false, true] {
        let (host, _fleet) = Host::with_masters(1).await;
        write_starter(&host, "trap '' INT", ignore_from_now);
        let mut terminal = start_on_terminal(&host, "").await;
        terminal.send(CTRL_C, "^C").await;
        catch_up(&host).await;
        host.write("next", "");
        host.wait_for("changed", "\n").await;
        catch_up(&host).await;
        if is_typed_again {
            terminal.send(CTRL_C, "^C").await;
            host.wait_for("caught", "\n").await;
        }
        assert_eq!(daemon_stays(&host).await, !is_typed_again);
        assert_eq!(host.read("err").contains("got SIGINT"), is_typed_again);
    }
}

/// When a whole service is stopped, the program can exit before `run` has read its own signal.
/// Which of the two `run` notices first is up to the scheduler, hence the rounds.
#[tokio::test]
async fn a_signal_that_is_unread_when_the_program_exits_ends_the_worker() {
    let (host, _fleet) = Host::with_masters(1).await;
    host.write("job", format!("trap 'exit 0' TERM; {START_WORKER} wait"));
    let mut left = 0;
    for _ in 0..20 {
        host.write("worker", "");
        let run = host.start("redquorum run a --ttl 1h -- sh job 2>err");
        let (worker, program) = (host.pid("worker").await, host.pid("program").await);
        run.signal(Signal::STOP);
        let state = format!("/proc/{}/status", run.pid());
        host.wait_for(&state, "(stopped)").await;
        run.signal(Signal::TERM);
        kill_process(program, Signal::TERM).unwrap();
        eventually("the program exits", async || !is_running(program)).await;
        run.signal(Signal::CONT);
        assert_eq!(run.status().await, Some(0));
        left += usize::from(is_running(worker));
    }
    assert_eq!(left, 0);
}
