//! The checkout itself, which is the same under every web framework.

use std::time::Duration;

use redis::AsyncTypedCommands;
use redis::aio::{ConnectionManager, ConnectionManagerConfig};
use redquorum::Redlock;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

/// Shorter than the handler's timeout, so that a duplicate learns that its order is in progress.
const LOCK_WAIT: Duration = Duration::from_secs(4);
const HANDLER_TIMEOUT: Duration = Duration::from_secs(5);
const CHARGE_TIMEOUT: Duration = Duration::from_secs(7);
/// Enough for a charge and its write. Whatever stops the process must wait for longer.
pub(crate) const DRAIN_LIMIT: Duration = Duration::from_secs(14);

/// An HTTP status and a text.
pub(crate) type Answer = (u16, String);

#[derive(Clone)]
pub(crate) struct Shop {
    pub(crate) redlock: Redlock,
    /// Unlike a `MultiplexedConnection`, it reconnects after the store has restarted.
    store: ConnectionManager,
    provider: Provider,
}

impl Shop {
    pub(crate) async fn open() -> anyhow::Result<Self> {
        let setting = |name| std::env::var(name).map_err(|_| anyhow::anyhow!("set {name}"));
        // Containers have this variable. `redquorum top` shows it as the holder of a lock.
        let instance =
            setting("HOSTNAME").unwrap_or_else(|_| format!("shop-{}", std::process::id()));
        let redlock = Redlock::builder()
            .masters([setting("REDQUORUM_MASTERS")?])
            .key_prefix("lock:")
            .owner(instance)
            .wait(LOCK_WAIT)
            .connect()
            .await?;
        let store = redis::Client::open(setting("STORE")?)?;
        // While the store is down, each request tries to connect once, and then fails.
        let config = ConnectionManagerConfig::new().set_number_of_retries(0);
        Ok(Self {
            redlock,
            store: ConnectionManager::new_with_config(store, config).await?,
            provider: Provider {
                url: setting("PROVIDER")?,
            },
        })
    }
}

#[derive(Debug, thiserror::Error)]
enum CheckoutError {
    #[error(transparent)]
    Lock(#[from] redquorum::HoldError),
    #[error(transparent)]
    Lease(#[from] redquorum::LeaseTooShort),
    #[error("the store: {0}")]
    Store(#[from] redis::RedisError),
    #[error("the payment provider: {0}")]
    Provider(ureq::Error),
    #[error("the payment was declined")]
    Declined,
}

/// Charges the order unless it is paid, and returns its receipt.
async fn checkout(mut shop: Shop, order: u64) -> Result<String, CheckoutError> {
    let mut store = shop.store.clone();
    let request = shop.redlock.lock(format!("order:{order}"));
    // A receipt must be stored even if the lock is lost. `reserve` then prevents a new charge.
    let paying = request.finish_on_loss().run_spawned(async move |lease| {
        let key = format!("receipt:{order}");
        if let Some(receipt) = shop.store.get(&key).await? {
            return Ok(receipt);
        }
        lease.reserve(CHARGE_TIMEOUT).await?;
        // If the process dies before the write below, the provider won't charge a retry again.
        let idempotency_key = format!("order-{order}");
        let receipt = shop.provider.charge(order, idempotency_key).await?;
        // The customer has paid, so keep trying until the store knows.
        while let Err(error) = shop.store.set(&key, &receipt).await {
            eprintln!("order {order} is paid, but not stored yet: {error}");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Ok(receipt)
    });
    match paying.await {
        // Whatever became of the lock, an order with a receipt is paid.
        Err(error @ CheckoutError::Lock(_)) => {
            store.get(format!("receipt:{order}")).await?.ok_or(error)
        }
        result => result,
    }
}

pub(crate) async fn order(shop: Shop, order: u64) -> Answer {
    let Ok(result) = timeout(HANDLER_TIMEOUT, checkout(shop, order)).await else {
        return unavailable(format!("order {order} timed out; any charge goes on"));
    };
    match result {
        Ok(receipt) => (200, receipt),
        Err(CheckoutError::Declined) => (402, "declined".to_owned()),
        Err(CheckoutError::Lock(error)) if error.is_busy() => (409, "in progress".to_owned()),
        Err(error) => unavailable(error),
    }
}

pub(crate) async fn health(mut shop: Shop) -> Answer {
    tokio::select! {
        biased;
        () = shop.redlock.shutting_down() => unavailable("the shop is stopping"),
        checks = async { tokio::join!(shop.redlock.masters(), shop.store.ping()) } => match checks {
            (masters, _) if !masters.has_quorum() => unavailable(masters),
            (_, Err(error)) => unavailable(CheckoutError::Store(error)),
            _ => (200, "ok".to_owned()),
        },
    }
}

/// The cause names your servers, so it goes to the log and not to the customer.
fn unavailable(cause: impl std::fmt::Display) -> Answer {
    eprintln!("{cause}");
    (503, "try again later".to_owned())
}

/// Replace this with the client of your payment provider.
#[derive(Clone)]
struct Provider {
    url: String,
}

impl Provider {
    /// Returns the receipt. After an error other than `Declined`, the charge may have been made.
    async fn charge(&self, order: u64, idempotency_key: String) -> Result<String, CheckoutError> {
        let request = ureq::post(format!("{}/charges/{order}", self.url))
            .header("Idempotency-Key", idempotency_key)
            .config()
            .timeout_global(Some(CHARGE_TIMEOUT))
            .build();
        let call = || request.send_empty()?.body_mut().read_to_string();
        let answer = tokio::task::spawn_blocking(call).await;
        match answer.expect("the call does not panic") {
            Ok(receipt) => Ok(receipt),
            Err(ureq::Error::StatusCode(402)) => Err(CheckoutError::Declined),
            Err(error) => Err(CheckoutError::Provider(error)),
        }
    }
}

pub(crate) fn address() -> String {
    std::env::var("ADDRESS").unwrap_or("127.0.0.1:8080".to_owned())
}

/// Listens for SIGTERM and Ctrl-C from now on. The future is ready when one has come.
pub(crate) fn stop_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        println!("stopping");
    })
}
