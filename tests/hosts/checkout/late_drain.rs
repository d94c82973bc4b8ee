//! The mistake that actix-web invites: the server stops, and the drain comes afterwards.

use std::future::pending;
use std::time::Duration;

use actix_web::web::{Data, Path, post};
use actix_web::{App, HttpServer};
use redquorum::{HoldError, LeaseHandle, Redlock};
use tokio::sync::oneshot;

/// Leaves an endless section on the worker: in the runtime's tasks, or in actix-web's own.
async fn start(redlock: Data<Redlock>, way: Path<String>) -> &'static str {
    let (start, started) = oneshot::channel();
    let section = async |_: LeaseHandle| -> Result<(), HoldError> {
        start.send(()).expect("the handler waits");
        pending().await
    };
    let request = redlock.lock(way.as_str());
    match way.as_str() {
        "spawned" => actix_web::rt::spawn(request.run_spawned(section)),
        _ => actix_web::rt::spawn(request.run(section)),
    };
    started.await.expect("the lock is acquired");
    "started"
}

#[actix_web::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init();
    let masters = std::env::var("REDQUORUM_MASTERS")?;
    let redlock = Redlock::builder().masters([masters]).build()?;
    let data = Data::new(redlock.clone());
    let app = move || {
        App::new()
            .app_data(data.clone())
            .route("/{way}", post().to(start))
    };
    let server = HttpServer::new(app).bind("127.0.0.1:0")?;
    println!("listening on {}", server.addrs()[0]);
    server.run().await?;
    Ok(redlock.drain(Duration::from_secs(30)).await?)
}
