//! The program's own use of native-tls.

use std::env;
use std::net::TcpStream;

use crate::Result;

pub fn handshake() -> Result {
    let stream = TcpStream::connect(env::var("PEER")?)?;
    native_tls::TlsConnector::new()?.connect("127.0.0.1", stream)?;
    Ok(())
}
