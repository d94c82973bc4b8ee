//! A checkout under axum, on any number of instances. It charges each order once, gives a duplicate
//! the first receipt, and lets a customer retry a charge that failed. The locking is in `shop.rs`.
//!
//!     redis-server --port 7001 --dir "$(mktemp -d)" --appendonly yes --appendfsync always &
//!     cargo run --example provider &
//!     export REDQUORUM_MASTERS=redis://127.0.0.1:7001
//!     export STORE=redis://127.0.0.1:7001 PROVIDER=http://127.0.0.1:8081
//!     cargo run --example checkout
//!
//! Then send an order twice, from another terminal. A new server grants no lock in its first 11 s.
//!
//!     curl --retry 5 -X POST 127.0.0.1:8080/orders/42
//!
//! `redis-cli -p 7001 shutdown` stops the server. In production, let the store be your database.
//!
//! A copy of this program needs the dependencies that `actix.rs` lists, with axum 0.8 in place of
//! actix-web.

mod shop;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Router, serve};

use shop::{Answer, DRAIN_LIMIT, Shop};

async fn order(State(shop): State<Shop>, Path(order): Path<u64>) -> (StatusCode, String) {
    respond(shop::order(shop, order).await)
}

async fn health(State(shop): State<Shop>) -> (StatusCode, String) {
    respond(shop::health(shop).await)
}

fn respond((status, text): Answer) -> (StatusCode, String) {
    (StatusCode::from_u16(status).expect("a status code"), text)
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init();
    let shop = Shop::open().await?;
    let redlock = shop.redlock.clone();
    let routes = Router::new()
        .route("/orders/{order}", post(order))
        .route("/health", get(health));

    let signal = shop::stop_signal()?;
    let listener = tokio::net::TcpListener::bind(shop::address()).await?;
    println!("listening on {}", listener.local_addr()?);
    serve(listener, routes.with_state(shop))
        .with_graceful_shutdown(signal)
        .await?;

    // No customer is left, but the charges of those who disconnected may still be running.
    redlock.drain(DRAIN_LIMIT).await?;
    Ok(())
}
