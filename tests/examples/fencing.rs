//! The samples of docs/fencing.md for SQL and HTTP refuse the late write of an earlier owner (S16).

use std::sync::{Arc, Mutex};

use ureq::typestate::WithBody;

use crate::database::{Database, Engine};
use crate::guarded_put;
use crate::guarded_update::{self, statement};
use crate::support::client;
use crate::support::server::Server;
use crate::support::wait::LIMIT;

const ROWS: &str = "INSERT INTO stock (id, amount) VALUES ('7', 100), ('8', 100)";

/// The tokens of an owner and of the next one. They come from a real server, whose counter starts
/// at its clock time.
async fn tokens() -> (u64, u64) {
    let server = Server::start().await;
    let redlock = client::connect(server.builder()).await;
    let token = async || redlock.lock("a").fenced().await.unwrap().fencing_token();
    let (late, current) = (token().await, token().await);
    assert_eq!(late.to_string().len(), 16, "as stock.sql says");
    (late, current)
}

/// `read` takes an id and a token, and `write` an id, an amount and a token.
async fn assert_refuses_the_late_write(
    read: impl Fn(&str, u64) -> Option<i64>,
    write: impl Fn(&str, i64, u64) -> bool,
) {
    let (late, current) = tokens().await;
    assert!(write("7", 10, late));
    assert_eq!(read("7", current), Some(10));
    assert!(!write("7", 11, late), "between a read and its write");
    assert_eq!(read("7", late), None);
    assert!(write("7", 9, current));
    assert!(!write("7", 11, late));
    assert_eq!(read("7", current), Some(9), "an owner reads again");
    assert!(write("7", 8, current), "an owner writes more than once");
    assert!(write("7", 8, current), "an owner writes the same again");
    assert_eq!(read("7", current), Some(8));

    assert_eq!(read("8", late), Some(100), "each row has its own fence");
    assert!(write("8", 1, current));
    assert!(!write("8", 2, late), "after a write without a read");
    assert_eq!(read("9", current), None);
    assert!(!write("9", 1, current));
}

#[tokio::test]
async fn s16_sqlite_refuses_the_late_write() {
    let db = rusqlite::Connection::open_in_memory().unwrap();
    db.execute(statement("table"), []).unwrap();
    db.execute(ROWS, []).unwrap();
    assert_refuses_the_late_write(
        |id, token| guarded_update::amount(&db, id, token).unwrap(),
        |id, amount, token| guarded_update::set_amount(&db, id, amount, token).unwrap(),
    )
    .await;
}

/// Tokens of different locks are unrelated, so the row refuses a holder who has done nothing wrong.
#[tokio::test]
async fn a_row_needs_one_lock_name() {
    let db = rusqlite::Connection::open_in_memory().unwrap();
    db.execute(statement("table"), []).unwrap();
    db.execute(ROWS, []).unwrap();
    let server = Server::start().await;
    let redlock = client::connect(server.builder()).await;
    let token = async |name| redlock.lock(name).fenced().await.unwrap().fencing_token();
    let write = |id, token| guarded_update::set_amount(&db, id, 1, token).unwrap();

    let (one, other) = (token("order:1").await, token("order:2").await);
    assert!(write("7", one.max(other)));
    assert!(!write("7", one.min(other)));

    for _order in 0..2 {
        assert!(write("8", token("stock:8").await));
    }
}

/// Passes the parameters that the comments of `stock.sql` list.
async fn assert_server_refuses_the_late_write(engine: Engine) {
    let db = Database::start(engine).await;
    db.run(statement("table"));
    db.run(ROWS);
    let read = |id: &str, token: u64| {
        let (id, token) = (format!("'{id}'"), token.to_string());
        db.update(statement("record"), &[&token, &id, &token]);
        let amount = db.query(statement("read"), &[&id, &token]);
        (!amount.is_empty()).then(|| amount.parse().unwrap())
    };
    let write = |id: &str, amount: i64, token: u64| {
        let (id, amount, token) = (format!("'{id}'"), amount.to_string(), token.to_string());
        db.update(statement("write"), &[&amount, &token, &id, &token]) == 1
    };
    assert_refuses_the_late_write(read, write).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: make test-samples"]
async fn sample_s16_postgresql_refuses_the_late_write() {
    assert_server_refuses_the_late_write(Engine::Postgres).await;
}

#[tokio::test]
#[ignore = "needs MariaDB: make test-samples"]
async fn sample_s16_mariadb_refuses_the_late_write() {
    let sql_mode = "STRICT_ALL_TABLES";
    assert_server_refuses_the_late_write(Engine::MariaDb { sql_mode }).await;
}

/// Such a server clamps a number that is too large for its column.
#[tokio::test]
#[ignore = "needs MariaDB: make test-samples"]
async fn sample_s16_mariadb_without_strict_mode_refuses_the_late_write() {
    assert_server_refuses_the_late_write(Engine::MariaDb { sql_mode: "" }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s16_a_service_refuses_the_late_write() {
    let (late, current) = tokens().await;
    let server = Arc::new(tiny_http::Server::http("127.0.0.1:0").unwrap());
    let kept = Arc::new(Mutex::new(guarded_put::Kept::default()));
    let url = format!("http://{}/stock", server.server_addr());
    let serving = {
        let server = server.clone();
        let kept = kept.clone();
        std::thread::spawn(move || guarded_put::serve(&server, &kept))
    };
    let put = |value: &str, token: &str| put(&url, value, token);
    let late = late.to_string();
    let current = current.to_string();
    assert_eq!(put("10", &late), 204);
    let read = agent()
        .get(&url)
        .header(guarded_put::HEADER, &current)
        .call();
    assert_eq!(read.unwrap().body_mut().read_to_string().unwrap(), "10");
    assert_eq!(put("11", &late), 412, "between a read and its write");
    assert_eq!(put("9", &current), 204);
    assert_eq!(put("11", &late), 412);
    assert_eq!(kept.lock().unwrap().value, "9");
    assert_eq!(put("8", &current), 204, "an owner writes more than once");
    assert_eq!(put("7", "none"), 400);
    let no_text = request(&url, &current).send(&b"\xff"[..]).unwrap();
    assert_eq!(no_text.status(), 400);
    assert_eq!(put("8", &current), 204, "one bad request ends nothing");
    assert_eq!(kept.lock().unwrap().value, "8");
    server.unblock();
    serving.join().unwrap().unwrap();
}

fn agent() -> ureq::Agent {
    let config = ureq::Agent::config_builder().http_status_as_error(false);
    // The environment may name a proxy.
    let config = config.proxy(None).timeout_global(Some(LIMIT));
    ureq::Agent::new_with_config(config.build())
}

fn request(url: &str, token: &str) -> ureq::RequestBuilder<WithBody> {
    agent().put(url).header(guarded_put::HEADER, token)
}

/// The status.
fn put(url: &str, value: &str, token: &str) -> u16 {
    let answer = request(url, token).send(value).unwrap();
    answer.status().as_u16()
}
