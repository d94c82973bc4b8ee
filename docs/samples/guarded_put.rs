//! A service that refuses a write when a later holder of the lock has read or written: with
//! 412, Precondition Failed.

use std::io;
use std::sync::Mutex;

use tiny_http::{Method, Request, Response, Server};

/// The header that carries the fencing token.
pub const HEADER: &str = "X-Fencing-Token";

/// What the service keeps: the value, and the highest token that has read or written it.
#[derive(Default)]
pub struct Kept {
    pub value: String,
    pub highest: u64,
}

/// Serves until the server is told to [unblock](Server::unblock).
pub fn serve(server: &Server, kept: &Mutex<Kept>) -> io::Result<()> {
    while let Ok(mut request) = server.recv() {
        let (status, body) = match request.method() {
            Method::Get => (200, get(&request, kept)),
            Method::Put => (put(&mut request, kept), String::new()),
            _ => (405, String::new()),
        };
        request.respond(Response::from_string(body).with_status_code(status))?;
    }
    Ok(())
}

/// After a read with a token, former holders can't change the value.
fn get(request: &Request, kept: &Mutex<Kept>) -> String {
    let mut kept = kept.lock().expect("nobody panics here");
    kept.highest = kept.highest.max(fencing_token(request).unwrap_or(0));
    kept.value.clone()
}

fn put(request: &mut Request, kept: &Mutex<Kept>) -> u16 {
    let Some(token) = fencing_token(request) else {
        return 400;
    };
    let mut value = String::new();
    if request.as_reader().read_to_string(&mut value).is_err() {
        return 400;
    }
    // Compared and written in one step: nobody comes between.
    let mut kept = kept.lock().expect("nobody panics here");
    if token < kept.highest {
        return 412;
    }
    *kept = Kept {
        value,
        highest: token,
    };
    204
}

fn fencing_token(request: &Request) -> Option<u64> {
    let mut headers = request.headers().iter();
    let header = headers.find(|header| header.field.equiv(HEADER))?;
    header.value.as_str().parse().ok()
}
