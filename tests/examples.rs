//! The examples are run as their users would.
#![cfg(feature = "testing")]

mod support;

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use support::fleet::Fleet;
use support::inspect;
use support::server::{Server, random};
use support::wait::eventually;

/// Compiles the examples, as `cargo test` does unless it is to run this program alone.
static COMPILED: LazyLock<()> = LazyLock::new(|| {
    let mut cargo = Command::new(env!("CARGO"));
    // Build scripts that read these would run again, and all that depends on them would be compiled twice.
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&*name);
        }
    }
    let built = cargo.args(["build", "--quiet", "--examples"]).status();
    assert!(built.unwrap().success());
});

/// Where cargo has put the example.
fn example(name: &str) -> Command {
    LazyLock::force(&COMPILED);
    let own: PathBuf = std::env::current_exe().unwrap();
    let build = own.parent().and_then(|deps| deps.parent()).unwrap();
    Command::new(build.join("examples").join(name))
}

fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
async fn basic() {
    let fleet = Fleet::start(3).await;
    let said = output(example("basic").env("REDQUORUM_MASTERS", fleet.urls().join(",")));
    // A release does not wait long for the masters beyond its quorum.
    let is_released_on = |count| said.ends_with(&format!("released on {count} masters\n"));
    assert!(is_released_on(2) || is_released_on(3), "{said}");
}

#[test]
fn tested() {
    output(&mut example("tested"));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_ten_hosts_runs_the_job() {
    let fleet = Fleet::start(3).await;
    let masters = fleet.urls().join(",");
    let start = |_| {
        let masters = masters.clone();
        tokio::task::spawn_blocking(move || {
            output(example("job").env("REDQUORUM_MASTERS", masters))
        })
    };
    let hosts: Vec<_> = (0..10).map(start).collect();
    let mut ran = 0;
    for host in hosts {
        ran += usize::from(host.await.unwrap().contains("page 3"));
    }
    assert_eq!(ran, 1);
}

/// An instance of the shop, and its address.
struct Shop(Child, String);

impl Shop {
    fn open(fleet: &Fleet, store: &Server) -> Self {
        let mut command = example("web");
        command.env("REDQUORUM_MASTERS", fleet.urls().join(","));
        command
            .env("STORE", store.url())
            .env("ADDRESS", "127.0.0.1:0");
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        let output = child.stdout.take().unwrap();
        BufReader::new(output).read_line(&mut line).unwrap();
        let address = line.trim().rsplit_once(' ').unwrap().1.to_owned();
        Self(child, address)
    }

    /// Asks for something; disconnects after this time if there is no answer by then.
    fn ask(&self, method: &str, path: &str, patience: Duration) -> Option<(u16, String)> {
        let agent = ureq::Agent::config_builder().timeout_global(Some(patience));
        let agent: ureq::Agent = agent.http_status_as_error(false).build().into();
        let url = format!("http://{}/{path}", self.1);
        let answer = match method {
            "GET" => agent.get(url).call(),
            _ => agent.post(url).send_empty(),
        };
        let mut answer = answer.ok()?;
        let body = answer.body_mut().read_to_string().ok()?;
        Some((answer.status().as_u16(), body))
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stock_and_orders_agree_though_clients_disconnect_and_a_master_is_killed() {
    const STOCK: u64 = 1_000;
    let (mut fleet, store) = (Fleet::start(3).await, Server::start().await);
    let _: () = inspect::ask(&store.url(), redis::cmd("SET").arg("book:stock").arg(STOCK)).await;
    let mut shops = [Shop::open(&fleet, &store), Shop::open(&fleet, &store)];
    assert_eq!(
        shops[0].ask("GET", "health", Duration::from_secs(5)),
        Some((200, "ok".to_owned()))
    );
    let number = async |key: &str| -> u64 {
        let number: Option<u64> = inspect::ask(&store.url(), redis::cmd("GET").arg(key)).await;
        number.unwrap_or(0)
    };
    std::thread::scope(|scope| {
        for client in 0..8 {
            let shop = &shops[client % 2];
            scope.spawn(move || {
                for request in 0..100 {
                    // Most clients give up so soon that some have the answer by then, and some have not.
                    let patience = match request % 5 {
                        0 => Duration::from_secs(20),
                        _ => Duration::from_micros(500 + random() % 40_000),
                    };
                    shop.ask("POST", "orders/book", patience);
                }
            });
        }
        std::thread::sleep(Duration::from_millis(200));
        fleet[0].kill();
    });
    for shop in &shops {
        let id = rustix::process::Pid::from_child(&shop.0);
        rustix::process::kill_process(id, rustix::process::Signal::TERM).unwrap();
    }
    // Orders go on after the listener has closed, so the two numbers agree only once the processes have exited.
    let ended = async || {
        shops
            .iter_mut()
            .all(|shop| shop.0.try_wait().unwrap().is_some())
    };
    eventually("they have ended", Duration::from_secs(20), ended).await;
    let (stock, orders) = (number("book:stock").await, number("book:orders").await);
    println!("{orders} orders, {stock} of {STOCK} left");
    assert_eq!(stock + orders, STOCK);
    assert!(orders > 100, "{orders}");
}

#[tokio::test]
async fn customers_learn_nothing_about_the_masters() {
    let (mut fleet, store) = (Fleet::start(1).await, Server::start().await);
    let shop = Shop::open(&fleet, &store);
    fleet[0].stop();
    for (method, path) in [("POST", "orders/book"), ("GET", "health")] {
        let answer = shop.ask(method, path, Duration::from_secs(20));
        assert_eq!(answer, Some((503, "try again later".to_owned())));
    }
}

#[tokio::test]
async fn a_leader_that_is_terminated_hands_over() {
    use rustix::process::{Pid, Signal, kill_process};
    use tokio::io::{AsyncBufReadExt, BufReader};

    let fleet = Fleet::start(3).await;
    let start = |name| {
        let mut command = tokio::process::Command::from(example("leader"));
        command
            .arg(name)
            .env("REDQUORUM_MASTERS", fleet.urls().join(","));
        command
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap()
    };
    let says = async |child: &mut tokio::process::Child, wanted| {
        let mut lines = BufReader::new(child.stdout.as_mut().unwrap()).lines();
        let said = async { while lines.next_line().await.unwrap().unwrap() != wanted {} };
        tokio::time::timeout(Duration::from_secs(30), said)
            .await
            .expect(wanted);
    };
    let mut first = start("first");
    says(&mut first, "leader: first").await;
    let mut second = start("second");
    says(&mut second, "leader: first").await;
    kill_process(
        Pid::from_raw(first.id().unwrap() as i32).unwrap(),
        Signal::TERM,
    )
    .unwrap();
    assert!(first.wait().await.unwrap().success());
    says(&mut second, "leader: second").await;
}
