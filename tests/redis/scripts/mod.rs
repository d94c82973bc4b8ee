//! What the scripts do on a real server.

/// The script that is made of these files, after those that recognise formats.
macro_rules! script {
    ($($file:literal),+) => {
        script!(@ "format/base", "format/lock", "format/queue", $($file),+)
    };
    (@ $($file:literal),+) => {
        concat!($(include_str!(concat!("../../../src/master/scripts/", $file, ".lua"))),+)
    };
}

mod extension;
mod fencing;
mod listing;
mod minimum_hold;
mod queue;
mod release;
mod reloading;
mod shared;

use redis::Value;
use redis::aio::MultiplexedConnection;

/// Processes in a queue.
const OWN: &str = "redquorum:00000000000a";
const OTHER: &str = "redquorum:00000000000b";
const GONE: &str = "redquorum:00000000000c";

/// The reply, or that there was an error, and whether it is a counter's.
async fn run(connection: &mut MultiplexedConnection, words: &[&str]) -> Value {
    let mut command = redis::cmd(words[0]);
    command.arg(&words[1..]);
    let reply = command.query_async(connection).await;
    reply.unwrap_or_else(|error| match error.code() {
        Some("COUNTER") => no_count(),
        _ => an_error(),
    })
}

fn an_error() -> Value {
    Value::SimpleString("an error".into())
}

/// The error by which the scripts themselves say that a counter can't count.
fn no_count() -> Value {
    Value::SimpleString("no count".into())
}

/// Whether the key has between half of this time and all of it to live.
async fn lives_for(connection: &mut MultiplexedConnection, key: &str, millis: i64) -> bool {
    let left = run(connection, &["PTTL", key]).await;
    matches!(left, Value::Int(left) if left > millis / 2 && left <= millis)
}

fn text(text: &str) -> Value {
    Value::BulkString(text.as_bytes().to_vec())
}
