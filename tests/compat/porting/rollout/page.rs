//! The port of `using` in `docs/migrating.md`.

use redquorum::{Builder, HoldError, Redlock};

use super::client::OLD_TTL;
use crate::ports::guard;

pub fn configure(masters: &[String]) -> Builder {
    guard::builder().masters(masters)
}

pub async fn sell(redlock: &Redlock, work: impl Future<Output = ()>) -> Result<(), HoldError> {
    let request = redlock.lock("stock:42").ttl(OLD_TTL);
    request.hold(|_lease| work).await
}
