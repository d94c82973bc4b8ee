//! The examples are run as their users would.
#![cfg(feature = "testing")]

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{LazyLock, Mutex};
use std::time::Duration;

use redquorum_test_support as support;
use support::fleet::Fleet;
use support::rng::random;
use support::server::Server;
use support::wait::eventually;
use tempfile::NamedTempFile;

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
    assert_eq!(said, "the stock is updated\n");
}

#[test]
fn the_readme_and_the_guide_show_the_examples() {
    for (page, fence, example) in [
        (
            include_str!("../README.md"),
            "```rust,no_run\n",
            include_str!("../examples/basic.rs"),
        ),
        (
            include_str!("../docs/guide.md"),
            "```rust,ignore\n",
            include_str!("../examples/web.rs"),
        ),
    ] {
        let sample = page.split(fence).nth(1).unwrap().split("```").next();
        assert!(example.contains(sample.unwrap()), "{sample:?}");
    }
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

/// An instance of the shop, its address, and its log.
struct Shop(Child, String, NamedTempFile);

impl Shop {
    fn open(fleet: &Fleet, store: &Server) -> Self {
        let mut command = example("web");
        command.env("REDQUORUM_MASTERS", fleet.urls().join(","));
        command
            .env("STORE", store.url())
            .env("ADDRESS", "127.0.0.1:0");
        let log = NamedTempFile::new().unwrap();
        command.stderr(log.reopen().unwrap());
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        let output = child.stdout.take().unwrap();
        BufReader::new(output).read_line(&mut line).unwrap();
        let address = line.trim().rsplit_once(' ').unwrap().1.to_owned();
        Self(child, address, log)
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
        // Shown only if the test fails.
        eprint!("{}", std::fs::read_to_string(&self.2).unwrap());
    }
}

/// Each fifth buyer hangs up, some before their sale, some during it. A master is killed after a quarter of the buyers.
#[tokio::test(flavor = "multi_thread")]
async fn stock_and_orders_add_up_though_buyers_hang_up_and_a_master_is_killed() {
    const STOCK: usize = 1_500;
    const BUYERS: usize = 2_000;
    const PATIENCE: Duration = Duration::from_secs(60);
    let (mut fleet, store) = (Fleet::start(3).await, Server::start().await);
    store.run(&format!("SET book:stock {STOCK}")).await;
    let mut shops = [Shop::open(&fleet, &store), Shop::open(&fleet, &store)];
    for shop in &shops {
        let is_healthy = async || shop.ask("GET", "health", PATIENCE).unwrap().0 == 200;
        eventually("the quarantine is over", PATIENCE, is_healthy).await;
    }
    let (next, answers, fleet) = (
        AtomicUsize::new(0),
        Mutex::new(Vec::new()),
        Mutex::new(&mut fleet),
    );
    let buy = || {
        while let buyer @ ..BUYERS = next.fetch_add(1, Ordering::Relaxed) {
            if buyer == BUYERS / 4 {
                fleet.lock().unwrap()[0].kill();
            }
            let patience = match buyer % 5 {
                0 => Duration::from_micros(500 + random() % 60_000),
                _ => PATIENCE,
            };
            let answer = shops[buyer % 2].ask("POST", &format!("orders/book/{buyer}"), patience);
            assert!(answer.is_some() || buyer % 5 == 0, "{buyer} got no answer");
            answers
                .lock()
                .unwrap()
                .extend(answer.map(|answer| (buyer, answer)));
        }
    };
    std::thread::scope(|scope| (0..16).for_each(|_| drop(scope.spawn(buy))));
    for shop in &shops {
        let id = rustix::process::Pid::from_child(&shop.0);
        rustix::process::kill_process(id, rustix::process::Signal::TERM).unwrap();
    }
    // Sales go on after the listener has closed, so the numbers agree only once the processes have exited.
    for shop in &mut shops {
        assert!(shop.0.wait().unwrap().success());
    }
    let orders: Vec<usize> = store.ask("LRANGE book:orders 0 -1").await;
    assert_eq!(
        (store.ask("GET book:stock").await, orders.len()),
        (0, STOCK)
    );
    let answers = answers.into_inner().unwrap();
    println!("{} of {BUYERS} buyers hung up", BUYERS - answers.len());
    for (buyer, (status, body)) in answers {
        let expected = if orders.contains(&buyer) { 200 } else { 409 };
        assert_eq!(status, expected, "buyer {buyer}: {body}");
    }
}

#[tokio::test]
async fn customers_learn_nothing_about_the_masters() {
    let (mut fleet, store) = (Fleet::start(1).await, Server::start().await);
    let shop = Shop::open(&fleet, &store);
    fleet[0].stop();
    for (method, path) in [("POST", "orders/book/alice"), ("GET", "health")] {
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
