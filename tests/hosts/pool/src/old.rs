//! The lock before the port: a fixed value, a TTL of 15 minutes, and a plain `DEL`.

use deadpool_redis::Pool;
use redis::AsyncTypedCommands;

pub(crate) async fn run_or_skip(
    pool: &Pool,
    key: &str,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<bool> {
    let mut set = redis::cmd("SET");
    set.arg(key).arg(1).arg("NX").arg("EX").arg(900);
    if !set.query_async::<bool>(&mut pool.get().await?).await? {
        return Ok(false);
    }
    let result = work.await;
    pool.get().await?.del(key).await?;
    result.map(|()| true)
}
