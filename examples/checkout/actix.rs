//! The checkout under actix-web. The locking is in `shop.rs`. Copy this file to `src/main.rs` of a
//! new package, put `shop.rs` beside it, and add these dependencies beside redquorum:
//!
//! ```toml
//! actix-web = "4"
//! anyhow = "1"
//! redis = { version = "1", features = ["connection-manager", "tokio-comp"] }
//! thiserror = "2"
//! tokio = { version = "1", features = ["full"] }
//! tracing-subscriber = "0.3"
//! ureq = "3"
//! ```
//!
//! Start the server and the provider, and set the variables, as this directory's `main.rs` says.
//! Then start your package with `cargo run`.

mod shop;

use actix_web::dev::Server;
use actix_web::http::StatusCode;
use actix_web::web::{Data, Path, get, post};
use actix_web::{App, HttpServer};
use redquorum::Redlock;

use shop::{Answer, DRAIN_LIMIT, Shop};

async fn order(shop: Data<Shop>, order: Path<u64>) -> (String, StatusCode) {
    respond(shop::order(Shop::clone(&shop), *order).await)
}

async fn health(shop: Data<Shop>) -> (String, StatusCode) {
    respond(shop::health(Shop::clone(&shop)).await)
}

fn respond((status, text): Answer) -> (String, StatusCode) {
    (text, StatusCode::from_u16(status).expect("a status code"))
}

/// Serves until the signal. Build the server with `disable_signals()`, or it stops by itself.
async fn serve(server: Server, redlock: &Redlock, signal: impl Future) -> anyhow::Result<()> {
    let handle = server.handle();
    let stopping = async {
        signal.await;
        // Drain first: a worker that stops drops the sections that it has started.
        let drained = redlock.drain(DRAIN_LIMIT).await;
        handle.stop(true).await;
        Ok(drained)
    };
    let ((), drained) = tokio::try_join!(server, stopping)?;
    Ok(drained?)
}

#[actix_web::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init();
    // Opened outside the closure below, so that all workers share one `Redlock`.
    let shop = Data::new(Shop::open().await?);
    let redlock = shop.redlock.clone();
    let app = move || {
        App::new()
            .app_data(shop.clone())
            .route("/orders/{order}", post().to(order))
            .route("/health", get().to(health))
    };

    let signal = shop::stop_signal()?;
    let server = HttpServer::new(app)
        .disable_signals()
        .bind(shop::address())?;
    println!("listening on {}", server.addrs()[0]);
    serve(server.run(), &redlock, signal).await
}
