//! Stands in for the payment provider of `checkout/main.rs`, whose header says how to run both.
//! It prints each charge.

use std::collections::HashMap;

use tiny_http::{Response, Server};

fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let server = Server::http(std::env::var("ADDRESS").unwrap_or("127.0.0.1:8081".to_owned()))?;
    println!("listening on {}", server.server_addr());
    let mut receipts = HashMap::new();
    for request in server.incoming_requests() {
        let mut headers = request.headers().iter();
        let Some(key) = headers.find(|header| header.field.equiv("Idempotency-Key")) else {
            request.respond(Response::empty(400))?;
            continue;
        };
        // A key that was used before gets the first receipt, and no second charge.
        let number = receipts.len() + 1;
        let receipt = receipts.entry(key.value.to_string()).or_insert_with(|| {
            println!("charged {}", key.value);
            format!("receipt {number}\n")
        });
        request.respond(Response::from_string(receipt.as_str()))?;
    }
    Ok(())
}
