//! A client that `scripts/build-released` compiles against the last release and the working tree.
//! Its arguments are a resource and the masters. A number before the masters turns the restart
//! quarantine on, and is the TTL in seconds. A second number is `max_pause`.
//!
//! It reads one order a line, and answers with the fencing token (0 for a plain lock), or `null` if
//! it holds no lock. The answer to `detach` is the ticket. `recipes.rs` has more orders.

mod recipes;

use std::time::Duration;

use redquorum::{FencedGuard, Guard, LockError, Redlock, Risk};

/// No lease or wait ends by itself during a test.
const LONG: Duration = Duration::from_secs(120);

#[tokio::main(worker_threads = 1)]
async fn main() {
    let mut arguments = std::env::args().skip(1).peekable();
    let resource = arguments.next().unwrap();
    let seconds = arguments.next_if(|argument| !argument.contains("://"));
    let max_pause = arguments.next_if(|argument| !argument.contains("://"));
    let builder = Redlock::builder().masters(arguments).ttl(LONG).wait(LONG);
    let builder = match seconds {
        Some(seconds) => builder.ttl(Duration::from_secs(seconds.parse().unwrap())),
        None => builder.restart_quarantine(false),
    };
    let builder = match max_pause {
        Some(seconds) => builder.max_pause(Duration::from_secs(seconds.parse().unwrap())),
        None => builder,
    };
    let builder = builder.owner(concat!("[::1]:", env!("CARGO_PKG_NAME")));
    // The recorded samples have a period of 366 days.
    let redlock = builder.accept_risk(Risk::Calendar).build().unwrap();
    let mut plain: Option<Guard> = None;
    let mut fenced: Option<FencedGuard> = None;
    let mut permit = None;
    let mut recipes = recipes::Recipes::new(&redlock, &resource);
    for line in std::io::stdin().lines() {
        let order: String = serde_json::from_str(&line.unwrap()).unwrap();
        if let Some(answer) = recipes.answer(&order).await {
            println!("{answer}");
            continue;
        }
        let request = redlock.lock(&resource);
        match order.as_str() {
            "lock" => plain = Some(request.await.unwrap()),
            "try" => match request.try_once().await {
                Ok(guard) => plain = Some(guard),
                Err(error) => assert!(matches!(error, LockError::Taken { .. }), "{error}"),
            },
            "share" => plain = Some(request.shared().await.unwrap()),
            "permit" => permit = Some(request.one_of(2).await.unwrap()),
            "release permit" => _ = permit.take().unwrap().release().await.unwrap(),
            "keep" => _ = request.min_hold(LONG).await.unwrap().release().await.unwrap(),
            "fence" => fenced = Some(request.fenced().await.unwrap()),
            "extend" | "extend for long" => {
                let ttl = if order == "extend" { LONG } else { 100 * LONG };
                let guard = plain.as_ref().or(fenced.as_deref()).unwrap();
                guard.extend(ttl).await.unwrap();
            }
            "release" => match plain.take() {
                Some(guard) => _ = guard.release().await.unwrap(),
                None => _ = fenced.take().unwrap().release().await.unwrap(),
            },
            "detach" | "detach for long" => {
                let ttl = if order == "detach" { LONG } else { 100 * LONG };
                let ticket = fenced.take().unwrap().detach(ttl).await.unwrap();
                println!("{}", serde_json::json!(ticket.to_string()));
                continue;
            }
            ticket if ticket.starts_with("rq1.") => {
                plain = match redlock.resume(&ticket.parse().unwrap()).await {
                    Err(LockError::TicketGone { .. }) => None,
                    resumed => Some(resumed.unwrap()),
                };
                let token = plain.as_ref().map(|guard| guard.lease().fencing_token());
                println!("{}", serde_json::json!(token));
                continue;
            }
            _ => panic!("no such order: {order}"),
        }
        let token = fenced.as_ref().map(FencedGuard::fencing_token);
        println!("{}", serde_json::json!(token.or(plain.as_ref().map(|_| 0))));
    }
}
