//! The script that reads who holds a lock.

use super::run;
use super::shared::{A, B, TAKE};
use crate::support::server::Server;

const READ: &str = script!("read");

#[tokio::test]
async fn a_read_tells_locks_from_data_and_stops_after_a_long_value() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    run(&mut c, &["SET", "alone", A, "PX", "600000"]).await;
    run(&mut c, &["SET", "endless", A]).await;
    run(
        &mut c,
        &["SET", "long", &"x".repeat(1 << 20), "PX", "600000"],
    )
    .await;
    run(&mut c, &["EVAL", TAKE, "1", "shared", B, "600000"]).await;
    let read = [
        "EVAL", READ, "5", "free", "alone", "endless", "long", "shared", "0", "9",
    ];
    let all = [(0, None), (2, Some(A)), (5, None), (1, None), (3, Some(B))];
    for (rule, expected) in [("+strlen", &all[..]), ("-strlen", &all[..4])] {
        run(&mut c, &["ACL", "SETUSER", "default", rule]).await;
        let (_, rows): (u64, Vec<(u8, u64, Vec<String>)>) =
            redis::from_redis_value(run(&mut c, &read).await).unwrap();
        let found: Vec<_> = rows
            .iter()
            .map(|row| (row.0, row.2.first().map(String::as_str)))
            .collect();
        assert_eq!(found, expected);
    }
}
