//! A write to Redis that is refused when a later holder of the lock has read or written.
//! Needs `redis = { version = "1.8", features = ["script", "tokio-comp"] }`.

use redis::RedisResult;
use redis::aio::MultiplexedConnection;
use redquorum::core::helper_key;

/// Reads the value. From then on, former holders can't change it.
pub async fn get(
    connection: &mut MultiplexedConnection,
    key: &str,
    fencing_token: u64,
) -> RedisResult<Option<String>> {
    let script = redis::Script::new(include_str!("guarded_get.lua"));
    let mut read = script.prepare_invoke();
    read.key(key).key(helper_key(key.as_bytes(), "written"));
    read.arg(fencing_token).invoke_async(connection).await
}

/// Says whether it was written; if not, the writer is not the holder any more.
pub async fn set(
    connection: &mut MultiplexedConnection,
    key: &str,
    value: &str,
    fencing_token: u64,
) -> RedisResult<bool> {
    let script = redis::Script::new(include_str!("guarded_set.lua"));
    let mut write = script.prepare_invoke();
    // `{stock}:written`, of the value's own hash tag: a cluster wants both in one
    // slot. (`{…}:fence` would be the lock's own counter, if the lock is on this
    // server too.)
    write.key(key).key(helper_key(key.as_bytes(), "written"));
    write.arg(value).arg(fencing_token);
    write.invoke_async(connection).await
}
