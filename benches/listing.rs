//! `list` without a key prefix, on one master that also holds an application's data: how long it takes, and for how
//! long it blocks the server. All data expires, so no key can be skipped for lack of an expiry.
//!
//! `cargo bench -p redquorum-benches --bench listing`, or `make bench`.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use redis::{Value, cmd};
use redquorum_benches::Counts::{Less, Worst};
use redquorum_benches::support::inspect::ask;
use redquorum_benches::support::server::Server;
use redquorum_benches::{Bar, Reading, Subject, program, support, take_turns};

const LOCKS: usize = 100;
const HOUR: Duration = Duration::from_secs(3600);

#[tokio::main]
async fn main() -> ExitCode {
    let rows = [
        ("keys", "100 locks beside 100 000 and a million keys"),
        ("values", "100 locks beside 500 values of 1 MB"),
        (
            "sets",
            "100 locks beside a set and a sorted set of 300 000 UUIDs",
        ),
    ];
    program::run("listing", &rows, ["3", "0"], async |row, options| {
        let measure = async |_| match row {
            "keys" => keys().await,
            "values" => values().await,
            _ => sets().await,
        };
        take_turns(&[Subject::Redquorum], options, measure).await
    })
    .await
}

async fn keys() -> Vec<Reading> {
    let fill = "redis.call('SETEX', 'cache:' .. n, 3600, 'data')";
    let [few, few_longest] = list_beside(100_000, fill).await;
    let [mut many, many_longest] = list_beside(1_000_000, fill).await;
    many.compare("100000", &few);
    // Linear is 10. The rest is room for the cache misses of a larger database.
    vec![few, few_longest, many.bar(Bar::Ratio(15.0)), many_longest]
}

async fn values() -> Vec<Reading> {
    let fill = "
        redis.call('SETRANGE', 'page:' .. n, 999999, 'x')
        redis.call('EXPIRE', 'page:' .. n, 3600)";
    list_beside(500, fill).await.to_vec()
}

/// The members resemble tokens, and the scores are times in the future.
async fn sets() -> Vec<Reading> {
    let fill = "
        local id = string.format('0f8fad5bd9cb469fa1657086%08x', n)
        redis.call('SADD', 'users', id)
        redis.call('ZADD', 'sessions', '4000000000000', id)
        redis.call('EXPIRE', 'users', 3600)
        redis.call('EXPIRE', 'sessions', 3600)";
    list_beside(300_000, fill).await.to_vec()
}

/// Runs the Lua code `fill` for each `n` below `count` on a new server. Returns the time of `list`, and that of its
/// longest command.
async fn list_beside(count: usize, fill: &str) -> [Reading; 2] {
    let server = Server::start().await;
    let script = format!("for n = ARGV[1], ARGV[2] - 1 do {fill} end");
    for first in (0..count).step_by(10_000) {
        let end = count.min(first + 10_000);
        let () = ask(
            &server.url(),
            cmd("EVAL").arg(&script).arg(0).arg(first).arg(end),
        )
        .await;
    }
    let builder = support::builder().masters([server.url()]);
    let redlock = builder.max_ttl(HOUR).ttl(HOUR).build().expect("a master");
    let mut locks = Vec::new();
    for number in 0..LOCKS {
        let lock = redlock.lock(format!("job:{number}")).await;
        locks.push(lock.expect("nobody else asks"));
    }
    server.run("CONFIG SET slowlog-log-slower-than 100").await;
    server.run("CONFIG SET slowlog-max-len 1000000").await;
    server.run("SLOWLOG RESET").await;

    let start = Instant::now();
    let time = match redlock.list("").await {
        Ok(listed) if listed.len() == LOCKS => Ok(start.elapsed().as_secs_f64()),
        Ok(listed) => Err(format!("{} locks are listed", listed.len())),
        Err(error) => Err(error.to_string()),
    };
    let longest = Ok(longest_command(&server).await);
    [
        Reading::new(format!("{count}: list"), Less("s"), time),
        Reading::new(format!("{count}: longest command"), Worst("ms"), longest)
            .bar(Bar::Value(10.0)),
    ]
}

/// In milliseconds; 0 if the slow log is empty.
async fn longest_command(server: &Server) -> f64 {
    let entries: Vec<Vec<Value>> = server.ask("SLOWLOG GET 1000000").await;
    let micros = entries.iter().map(|entry| match entry[2] {
        Value::Int(micros) => micros,
        _ => panic!("no duration in {entry:?}"),
    });
    micros.max().unwrap_or(0) as f64 / 1000.0
}
