//! The port of `using` in `docs/migrating.md`.

use redquorum::{Builder, HoldError, Redlock};

pub fn configure(masters: &[String]) -> Builder {
    Redlock::builder().masters(masters)
}

pub async fn sell(redlock: &Redlock, work: impl Future<Output = ()>) -> Result<(), HoldError> {
    redlock.lock("stock:42").hold(|_lease| work).await
}
