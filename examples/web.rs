//! A shop with several instances, which must not sell more than it has.
//!
//!     REDQUORUM_MASTERS=redis://127.0.0.1:6379 STORE=redis://127.0.0.1:6379 cargo run --example web
//!     curl -X POST localhost:8080/orders/book

use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Router, serve};
use redis::{AsyncCommands, aio::MultiplexedConnection};
use redquorum::{Redlock, ReleaseError};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::task::TaskTracker;

type AnyError = Box<dyn std::error::Error + Send + Sync>;

#[derive(Clone)]
struct Shop {
    redlock: Redlock,
    store: MultiplexedConnection,
    orders: TaskTracker,
}

impl Shop {
    /// Takes one piece from the stock; says how many are left, or `None` if it is sold out.
    async fn order(mut self, item: String) -> Result<Option<u32>, AnyError> {
        let wait = Duration::from_secs(2); // The client does not wait for longer either.
        let name = format!("stock:{item}");
        let lock = self.redlock.lock(name).wait(wait).await?;
        let stock: Option<u32> = self.store.get(format!("{item}:stock")).await?;
        let Some(left) = stock.unwrap_or(0).checked_sub(1) else {
            return Ok(None);
        };
        lock.ensure(Duration::from_secs(1))?; // for the two writes
        let () = self.store.set(format!("{item}:stock"), left).await?;
        let () = self.store.incr(format!("{item}:orders"), 1).await?;
        match lock.release().await {
            // The order is done, and the release goes on in the background.
            Ok(_) | Err(ReleaseError::Unconfirmed { .. }) => {}
            // It is done, too. Another one may have been made at the same time: somebody should count the stock.
            Err(lost) => eprintln!("{item}: {lost}"),
        }
        Ok(Some(left))
    }
}

/// If the client disconnects, this future is dropped. The order goes on: it is a task of its own, and has the lock.
async fn order(State(shop): State<Shop>, Path(item): Path<String>) -> (StatusCode, String) {
    let order = shop.orders.spawn(shop.clone().order(item));
    match order.await.unwrap_or_else(|panicked| Err(panicked.into())) {
        Ok(Some(left)) => (StatusCode::OK, format!("{left} left")),
        Ok(None) => (StatusCode::CONFLICT, "sold out".to_owned()),
        Err(error) => unavailable(error),
    }
}

async fn health(State(shop): State<Shop>) -> (StatusCode, String) {
    let masters = shop.redlock.masters().await;
    match masters.has_quorum() {
        true => (StatusCode::OK, "ok".to_owned()),
        false => unavailable(masters),
    }
}

/// The cause names the masters, so it goes to the log and not to the customer.
fn unavailable(cause: impl std::fmt::Display) -> (StatusCode, String) {
    eprintln!("{cause}");
    (
        StatusCode::SERVICE_UNAVAILABLE,
        "try again later".to_owned(),
    )
}

#[tokio::main]
async fn main() -> Result<(), AnyError> {
    let masters = std::env::var("REDQUORUM_MASTERS")?;
    let redlock = Redlock::builder()
        .key_prefix("lock:")
        .masters(masters.split(','));
    // Only to try it on new servers: remove this in production.
    let redlock = redlock.restart_quarantine(false).build()?;
    let store = redis::Client::open(std::env::var("STORE")?)?;
    let shop = Shop {
        redlock: redlock.clone(),
        store: store.get_multiplexed_async_connection().await?,
        orders: TaskTracker::new(),
    };
    let routes = Router::new()
        .route("/orders/{item}", post(order))
        .route("/health", get(health));
    let address = std::env::var("ADDRESS").unwrap_or_else(|_| "127.0.0.1:8080".to_owned());
    let listener = tokio::net::TcpListener::bind(address).await?;
    println!("listening on {}", listener.local_addr()?);
    let mut end = signal(SignalKind::terminate())?;
    let shutdown = async move {
        end.recv().await;
    };
    serve(listener, routes.with_state(shop.clone()))
        .with_graceful_shutdown(shutdown)
        .await?;

    // No client is left. Orders go on whose clients have disconnected, and then the locks are released.
    shop.orders.close();
    shop.orders.wait().await;
    redlock.shutdown(Duration::from_secs(5)).await?;
    Ok(())
}
