//! The script by which a process queues for a permit.

use std::time::{Duration, Instant};

use redis::Value;

use super::{OTHER, OWN};
use crate::support::server::Server;
use crate::support::wait::{LIMIT, until_some};

#[tokio::test]
async fn a_permit_that_was_named_to_one_process_is_named_to_no_other() {
    const JOIN: &str = script!("permit/offer", "permit/join");
    let server = Server::start().await;
    let mut joins = redis::pipe();
    for process in [OWN, OTHER, OWN] {
        joins.cmd("EVAL").arg(&[
            JOIN,
            "3",
            "queue",
            "{s}:permit:0",
            "{s}:permit:any:since",
            process,
            "1000",
            "0",
            "1",
        ]);
    }
    let mut c = server.connection().await;
    // A reservation ends after 350 ms, so only joins within that time show it.
    let replies = until_some(LIMIT, async || {
        server.wipe().await;
        let began = Instant::now();
        let replies: Vec<Value> = joins.query_async(&mut c).await.unwrap();
        (began.elapsed() < Duration::from_millis(200)).then_some(replies)
    });
    let replies = replies.await.unwrap();
    let named: Vec<bool> = replies
        .iter()
        .map(|reply| matches!(reply, Value::Array(_)))
        .collect();
    assert_eq!(named, [true, false, true], "{replies:?}");
}
