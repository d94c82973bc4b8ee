//! A program that ends right after dropping a guard or a request leaves its lock free (S17).

use std::time::Duration;

use redquorum::Wait;
use tokio::runtime::Builder;

use crate::support::fleet::Fleet;
use crate::support::kind::{DAY, Kind};
use crate::support::proxy::Flow;
use crate::support::wait::{LIMIT, eventually, finished};
use crate::support::{self, client, process};

const KINDS: [Kind; 4] = [Kind::Plain, Kind::Shared, Kind::OneOf, Kind::LockAll];

/// Does what `#[tokio::main]` does with a `main` that returns while it holds a guard. If the masters
/// stall, they execute the release only if the process stays connected.
fn hold_and_exit(urls: Vec<String>, kind: Kind, is_multi_thread: bool, stalls: bool) -> ! {
    let mut builder = match is_multi_thread {
        true => Builder::new_multi_thread(),
        false => Builder::new_current_thread(),
    };
    builder.enable_all().build().unwrap().block_on(async {
        let redlock = client::connect(support::builder().masters(&urls).ttl(DAY)).await;
        let _held = kind.call(&redlock, "a").acquire(LIMIT).await.unwrap();
        for url in urls.iter().filter(|_| stalls) {
            let mut server = redis::Client::open(url.as_str()).unwrap();
            let pause = redis::cmd("CLIENT").arg(&["PAUSE", "200", "WRITE"]).take();
            pause.exec(&mut server).unwrap();
        }
    });
    std::process::exit(0)
}

#[test]
fn s17_a_guard_that_is_dropped_as_main_returns_is_released() {
    if let Some((urls, kind, is_multi_thread, stalls)) = process::argument::<(_, usize, _, _)>() {
        hold_and_exit(urls, KINDS[kind], is_multi_thread, stalls);
    }
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        for (masters, each_way, stalls) in [
            (1, 0, false),
            (3, 0, false),
            (3, 20, false),
            (1, 0, true),
            (3, 0, true),
        ] {
            let fleet = Fleet::start(masters).await;
            let proxies = fleet.proxies().await;
            let mut urls = fleet.urls();
            if each_way > 0 {
                let delay = Duration::from_millis(each_way);
                proxies
                    .iter()
                    .for_each(|each| each.both(Flow::Delay(delay)));
                urls = proxies.iter().map(|proxy| proxy.url()).collect();
            }
            for run in 0..16 {
                let kind = run % KINDS.len();
                let mut program = process::this_test(&(&urls, kind, run % 8 < 4, stalls));
                let output = finished(program.kill_on_drop(true).output()).await.unwrap();
                assert!(output.status.success(), "{output:?}");
                let key = KINDS[kind].key("a");
                let is_free = async || {
                    let mut having = 0;
                    for server in fleet.iter() {
                        having += server.ask::<usize>(&format!("EXISTS {key}")).await;
                    }
                    having <= masters / 2
                };
                eventually(
                    &format!(
                        "run {run} on {masters} masters has released its lock; stall: {stalls}"
                    ),
                    is_free,
                )
                .await;
                fleet.run("FLUSHDB").await;
            }
        }
    });
}

/// Gives a request up while its commands are on their way to distant masters, and exits.
fn time_out_and_exit(urls: Vec<String>, kind: Kind, is_multi_thread: bool) -> ! {
    let mut builder = match is_multi_thread {
        true => Builder::new_multi_thread(),
        false => Builder::new_current_thread(),
    };
    builder.enable_all().build().unwrap().block_on(async {
        let redlock = client::connect(support::builder().masters(&urls).ttl(DAY)).await;
        let request = kind.call(&redlock, "a").acquire(LIMIT);
        drop(tokio::time::timeout(Duration::from_millis(10), request).await);
    });
    std::process::exit(0)
}

#[test]
fn s17_a_request_that_is_dropped_as_main_returns_leaves_no_key() {
    if let Some((urls, kind, is_multi_thread)) = process::argument::<(_, usize, _)>() {
        time_out_and_exit(urls, KINDS[kind], is_multi_thread);
    }
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        for masters in [1, 3] {
            let fleet = Fleet::start(masters).await;
            let proxies = fleet.proxies().await;
            for proxy in &proxies {
                proxy.both(Flow::Delay(Duration::from_millis(20)));
            }
            let urls = Vec::from_iter(proxies.iter().map(|proxy| proxy.url()));
            let rival = fleet.client().await;
            for run in 0..8 {
                let kind = run % KINDS.len();
                let mut program = process::this_test(&(&urls, kind, run < 4));
                let output = finished(program.kill_on_drop(true).output()).await.unwrap();
                assert!(output.status.success(), "{output:?}");
                let are_closed = async || proxies.iter().all(|proxy| proxy.open_connections() == 0);
                eventually("the masters have read all commands", are_closed).await;
                let next = KINDS[kind]
                    .rival()
                    .call(&rival, "a")
                    .acquire(Wait::No)
                    .await;
                next.unwrap().release().await.unwrap();
            }
        }
    });
}
