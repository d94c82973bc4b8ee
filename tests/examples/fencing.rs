//! The samples of docs/fencing.md for SQL and HTTP refuse the late write of an earlier owner (S16).

use std::sync::{Arc, Mutex};

use redquorum::{MemoryMaster, Redlock};
use ureq::typestate::WithBody;

use crate::support::wait::LIMIT;
use crate::{guarded_put, guarded_update};

/// The tokens of an owner and of the next one.
async fn tokens() -> (u64, u64) {
    let master = MemoryMaster::new("memory");
    let builder = Redlock::builder().memory_masters([&master]);
    let redlock = builder.build().unwrap();
    let token = async || redlock.lock("a").fenced().await.unwrap().fencing_token();
    (token().await, token().await)
}

#[tokio::test]
async fn s16_a_database_refuses_the_late_write() {
    let (late, current) = tokens().await;
    let db = rusqlite::Connection::open_in_memory().unwrap();
    db.execute(guarded_update::TABLE, []).unwrap();
    db.execute("INSERT INTO stock (id, amount) VALUES ('7', 100)", [])
        .unwrap();
    let set = |amount, token| guarded_update::set_amount(&db, "7", amount, token).unwrap();
    let amount = || -> i64 {
        let row = db.query_row("SELECT amount FROM stock", [], |row| row.get(0));
        row.unwrap()
    };
    assert!(set(10, late));
    assert_eq!(guarded_update::amount(&db, "7", current), Ok(Some(10)));
    assert_eq!(guarded_update::amount(&db, "7", late), Ok(None));
    assert!(!set(11, late), "between a read and its write");
    assert!(set(9, current));
    assert!(!set(11, late));
    assert_eq!(amount(), 9);
    assert!(set(8, current), "an owner writes more than once");
    assert_eq!(amount(), 8);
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
