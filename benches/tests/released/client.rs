//! A client that `scripts/build-released` compiles against every release. Its arguments are a resource and the masters.
//! It reads one order a line, and answers with the fencing token (0 for a plain lock), or `null` if it holds no lock.

use std::time::Duration;

use redquorum::{Guard, LockError, Redlock};

/// No lease or wait ends by itself during a test.
const LONG: Duration = Duration::from_secs(120);

#[tokio::main(worker_threads = 1)]
async fn main() {
    let mut arguments = std::env::args().skip(1);
    let resource = arguments.next().unwrap();
    let builder = Redlock::builder().masters(arguments).ttl(LONG).wait(LONG);
    let builder = builder
        .restart_quarantine(false)
        .master_timeout(Duration::from_secs(5));
    let redlock = builder.build().unwrap();
    let mut held: Option<(Guard, u64)> = None;
    for line in std::io::stdin().lines() {
        let order: String = serde_json::from_str(&line.unwrap()).unwrap();
        let request = redlock.lock(&resource);
        match order.as_str() {
            "lock" => held = Some((request.await.unwrap(), 0)),
            "try" => match request.try_once().await {
                Ok(guard) => held = Some((guard, 0)),
                Err(error) => assert!(matches!(error, LockError::Taken { .. }), "{error}"),
            },
            "fence" => {
                let guard = request.fenced().await.unwrap();
                let token = guard.fencing_token();
                held = Some((guard.into(), token));
            }
            "extend" => _ = held.as_mut().unwrap().0.extend(LONG).await.unwrap(),
            "release" => _ = held.take().unwrap().0.release().await.unwrap(),
            _ => panic!("no such order: {order}"),
        }
        println!("{}", serde_json::json!(held.as_ref().map(|held| held.1)));
    }
}
