//! The port of `using` in `docs/migrating.md`.

use std::time::Duration;

use redquorum::{Builder, HoldError, Redlock, Wait};

use super::client::OLD_TTL;
use crate::ports::guard;

pub fn configure(masters: &[String]) -> Builder {
    guard::builder().masters(masters)
}

pub async fn sell(redlock: &Redlock, work: impl Future<Output = ()>) -> Result<(), HoldError> {
    let request = redlock.lock("stock:42").ttl(OLD_TTL);
    let request = request
        .wait(Wait::Forever)
        .max_outage(Duration::from_secs(60));
    request.finish_on_loss().hold(|_lease| work).await
}
