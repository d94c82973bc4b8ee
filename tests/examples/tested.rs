//! `examples/tested.rs`, which needs no server.

use crate::program::{Log, Program, example};

#[tokio::test]
async fn tested() {
    let log = Log::new();
    let mut tested = Program::start(&mut example("tested"), &log);
    assert!(tested.exit().await.success());
}
