//! A shop with several instances, which must not sell more than it has. On masters that have just started, it is healthy after 11 s.
//!
//!     REDQUORUM_MASTERS=redis://127.0.0.1:6379 STORE=redis://127.0.0.1:6379 cargo run --example web
//!     curl -X POST localhost:8080/orders/book/alice

use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Router, serve};
use redis::{AsyncCommands, aio::MultiplexedConnection};
use redquorum::Redlock;
use tokio::signal::unix::{SignalKind, signal};

#[derive(Clone)]
struct Shop {
    redlock: Redlock,
    store: MultiplexedConnection,
}

#[derive(Debug, thiserror::Error)]
enum SaleError {
    #[error(transparent)]
    Lock(#[from] redquorum::HoldError),
    #[error(transparent)]
    Lease(#[from] redquorum::LeaseTooShort),
    #[error(transparent)]
    Store(#[from] redis::RedisError),
}

/// Sells one piece, and returns how many are left. `None` if it is sold out.
async fn sell(shop: Shop, item: String, buyer: String) -> Result<Option<u32>, SaleError> {
    let (request, mut store) = (shop.redlock.lock(format!("stock:{item}")), shop.store);
    let sale = request.run_spawned(async move |lease| {
        let stock: Option<u32> = store.get(format!("{item}:stock")).await?;
        let Some(left) = stock.unwrap_or(0).checked_sub(1) else {
            return Ok(None);
        };
        lease.ensure(Duration::from_secs(1))?; // for both writes
        let () = store.set(format!("{item}:stock"), left).await?;
        let () = store.rpush(format!("{item}:orders"), buyer).await?;
        Ok(Some(left))
    });
    sale.await
}

async fn order(
    State(shop): State<Shop>,
    Path((item, buyer)): Path<(String, String)>,
) -> (StatusCode, String) {
    match sell(shop, item, buyer).await {
        Ok(Some(left)) => (StatusCode::OK, format!("{left} left")),
        Ok(None) => (StatusCode::CONFLICT, "sold out".to_owned()),
        Err(SaleError::Lock(error)) if error.is_busy() => {
            (StatusCode::TOO_MANY_REQUESTS, "too many buyers".to_owned())
        }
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
async fn main() -> anyhow::Result<()> {
    let redlock = Redlock::builder()
        .masters(std::env::var("REDQUORUM_MASTERS")?.split(','))
        .key_prefix("lock:")
        .build()?;
    let store = redis::Client::open(std::env::var("STORE")?)?;
    let shop = Shop {
        redlock: redlock.clone(),
        store: store.get_multiplexed_async_connection().await?,
    };
    let routes = Router::new()
        .route("/orders/{item}/{buyer}", post(order))
        .route("/health", get(health));
    let address = std::env::var("ADDRESS").unwrap_or_else(|_| "127.0.0.1:8080".to_owned());
    let listener = tokio::net::TcpListener::bind(address).await?;
    println!("listening on {}", listener.local_addr()?);
    let mut end = signal(SignalKind::terminate())?;
    serve(listener, routes.with_state(shop))
        .with_graceful_shutdown(async move { _ = end.recv().await })
        .await?;

    // No client is left, but the sales of those who disconnected may still be running.
    redlock.drain(Duration::from_secs(5)).await?;
    Ok(())
}
