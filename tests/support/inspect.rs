//! Looking into a master from outside of the library.

use redis::AsyncConnectionConfig;
use redis::aio::MultiplexedConnection;
use redquorum::LeaseHandle;

use super::wait;

/// A connection of its own.
pub async fn connect(client: &redis::Client) -> redis::RedisResult<MultiplexedConnection> {
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(Some(wait::LIMIT))
        .set_response_timeout(Some(wait::LIMIT));
    client
        .get_multiplexed_async_connection_with_config(&config)
        .await
}

/// A connection to the master at `url`; panics if there is none.
pub async fn connection(url: &str) -> MultiplexedConnection {
    let client = redis::Client::open(url).expect("a URL of Redis");
    connect(&client)
        .await
        .unwrap_or_else(|error| panic!("{url}: {error}"))
}

/// All keys of the master at `url`, sorted.
pub async fn keys(url: &str) -> Vec<Vec<u8>> {
    let mut keys: Vec<Vec<u8>> = ask(url, redis::cmd("KEYS").arg("*")).await;
    keys.sort();
    keys
}

/// What the master at `url` holds at `key`.
pub async fn get(url: &str, key: impl AsRef<[u8]>) -> Option<Vec<u8>> {
    ask(url, redis::cmd("GET").arg(key.as_ref())).await
}

/// What the counter of a fenced lock says on the master at `url`: the count of its one
/// generation.
pub async fn count(url: &str, counter: impl AsRef<[u8]>) -> Option<u64> {
    let fields: Vec<(String, u64)> = ask(url, redis::cmd("HGETALL").arg(counter.as_ref())).await;
    assert!(fields.len() < 2, "{url}: {fields:?}");
    fields.first().map(|(_, count)| *count)
}

/// Sends one command to the master at `url` on a connection of its own; panics if it fails.
pub async fn ask<T: redis::FromRedisValue>(url: &str, command: &redis::Cmd) -> T {
    let answer = command.query_async(&mut connection(url).await).await;
    answer.unwrap_or_else(|error| panic!("{url}: {error}"))
}

/// One field of what `INFO section` of the master at `url` says.
pub async fn info(url: &str, section: &str, field: &str) -> Option<String> {
    let text: String = ask(url, redis::cmd("INFO").arg(section)).await;
    info_field(&text, field)
}

/// One field in the text of `INFO`.
pub fn info_field(text: &str, field: &str) -> Option<String> {
    text.lines()
        .find_map(|line| Some(line.strip_prefix(field)?.strip_prefix(':')?.to_owned()))
}

/// What each of the masters holds at `key`, in order.
pub async fn get_everywhere(urls: &[String], key: impl AsRef<[u8]>) -> Vec<Option<Vec<u8>>> {
    let mut values = Vec::with_capacity(urls.len());
    for url in urls {
        values.push(get(url, key.as_ref()).await);
    }
    values
}

/// Waits until `key`, of whatever type it is, is gone from all of the masters.
pub async fn assert_free(urls: &[String], key: impl AsRef<[u8]>) {
    let key = key.as_ref();
    let held = async || {
        let mut held = Vec::new();
        for url in urls {
            if ask(url, redis::cmd("EXISTS").arg(key)).await {
                held.push(url);
            }
        }
        held
    };
    if !wait::until(wait::LIMIT, async || held().await.is_empty()).await {
        let held = held().await;
        let key = String::from_utf8_lossy(key);
        panic!("{key} is still held on {held:?}");
    }
}

/// Waits until each of the masters has each token of the lease, under this key prefix.
pub async fn until_held(urls: &[String], prefix: &str, lease: &LeaseHandle) {
    for lock in Vec::from_iter(lease.each()) {
        let key = [prefix.as_bytes(), lock.resource()].concat();
        for url in urls {
            let what = format!("{url} has the key {}", key.escape_ascii());
            let has_it = async || has_token(url, &key, lock.token()).await;
            wait::eventually(&what, has_it).await;
        }
    }
}

async fn has_token(url: &str, key: &[u8], token: &str) -> bool {
    let kind: String = ask(url, redis::cmd("TYPE").arg(key)).await;
    match kind.as_str() {
        "string" => get(url, key).await.as_deref() == Some(token.as_bytes()),
        "zset" => {
            let expiry: Option<f64> = ask(url, redis::cmd("ZSCORE").arg(key).arg(token)).await;
            expiry.is_some()
        }
        _ => false,
    }
}
