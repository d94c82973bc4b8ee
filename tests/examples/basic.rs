//! `examples/basic.rs` on masters that have just started.

use crate::masters::Masters;
use crate::program::{Log, Program};

#[tokio::test]
async fn basic_with_a_comma_in_the_password() {
    let masters = Masters::start(&["--requirepass", "se,cret"]).await;
    let log = Log::new();
    let mut basic = Program::start(&mut masters.example("basic"), &log);
    assert!(basic.exit().await.success());
    assert_eq!(log.count("the stock is updated"), 1);
    assert_eq!(log.count("so it grants no locks for"), 3);
}
