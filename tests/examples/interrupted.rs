//! `examples/interrupted.rs` leaves no key behind after Ctrl-C.

use rustix::process::Signal;

use crate::program::{Log, Program, example};
use crate::support::server::Server;

#[tokio::test]
async fn ctrl_c_releases_the_lock() {
    let server = Server::start().await;
    let url = format!("{}?restart_quarantine=false", server.url());
    let log = Log::new();
    let mut program = Program::start(example("interrupted").env("REDQUORUM_MASTERS", url), &log);
    log.line_with("importing batch 1").await;
    assert!(server.get("lock:import").await.is_some());
    program.signal(Signal::INT);
    assert_eq!(program.exit().await.code(), Some(1));
    assert_eq!(server.get("lock:import").await, None);
    assert_eq!(log.count("the URL turns the quarantine off"), 1);
    assert_eq!(log.count("so it grants no locks"), 0);
}
