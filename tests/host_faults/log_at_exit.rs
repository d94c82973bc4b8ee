//! A program that exits on a loss leaves the warning in its log, although another thread writes it.
//! A log that is blocked does not keep the program from exiting.

use std::time::Duration;
use std::{io, thread};

use redquorum::LockError;
use serde::{Deserialize, Serialize};

use crate::stderr;
use crate::support::server::Server;
use crate::support::wait::finished;
use crate::support::{self, client, inspect, process};

const STATUS: i32 = 42;

/// What the program exits on.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum News {
    Lost,
    Token,
    /// The token, on a thread that has never called the library.
    TokenElsewhere,
    Section,
    Release,
    NoQuorum,
}

struct SlowLog;

impl io::Write for SlowLog {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        thread::sleep(Duration::from_millis(5));
        io::stderr().write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn the_last_warning_is_logged_unless_the_log_is_blocked() {
    use News::*;

    if let Some((url, news, is_blocked)) = process::argument() {
        exit_on(url, news, is_blocked).await;
    }
    for news in [Lost, Token, TokenElsewhere, Section, Release, NoQuorum] {
        for is_blocked in [false, true] {
            let mut server = Server::start().await;
            let mut program = process::this_test(&(server.url(), news, is_blocked));
            if matches!(news, NoQuorum) {
                server.kill();
            }
            let output = finished(program.kill_on_drop(true).output()).await.unwrap();
            assert_eq!(output.status.code(), Some(STATUS), "{news:?}: {output:?}");
            let log = String::from_utf8(output.stderr).unwrap();
            assert_eq!(
                log.contains("resource=\"a\""),
                !is_blocked,
                "{news:?}: {log}"
            );
        }
    }
}

async fn exit_on(url: String, news: News, is_blocked: bool) -> ! {
    tracing_subscriber::fmt().with_writer(|| SlowLog).init();
    let _unread = is_blocked.then(stderr::stall);
    let redlock = client::cold(support::builder().masters([&url]));
    let delete = async || inspect::ask::<()>(&url, redis::cmd("DEL").arg("a")).await;
    match news {
        News::NoQuorum => {
            let error = redlock.lock("a").try_once().await.unwrap_err();
            assert_matches!(error, LockError::NoQuorum { .. });
        }
        News::Section => {
            let section = redlock.lock("a").hold(async |_| {
                delete().await;
                std::future::pending::<()>().await;
            });
            section.await.unwrap_err();
        }
        _ => {
            let guard = redlock.lock("a").await.unwrap();
            delete().await;
            match news {
                News::Lost => drop(guard.lost().await),
                News::Token => guard.lost_token().cancelled().await,
                News::TokenElsewhere => {
                    let cancelled = guard.lost_token().cancelled_owned();
                    thread::spawn(|| {
                        futures::executor::block_on(cancelled);
                        std::process::exit(STATUS);
                    });
                    std::future::pending().await
                }
                _ => drop(guard.release().await),
            }
        }
    }
    std::process::exit(STATUS)
}
