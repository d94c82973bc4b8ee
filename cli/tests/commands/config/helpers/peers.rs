//! What can listen at an address in place of a Redis server.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

pub async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// Answers the first bytes of each connection with these, and closes it.
pub async fn answering(answer: &'static str) -> SocketAddr {
    let (listener, address) = listen().await;
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                client.read_buf(&mut Vec::with_capacity(1 << 16)).await?;
                client.write_all(answer.as_bytes()).await
            });
        }
    });
    address
}

/// Relays each connection to the server. Returns all that clients send, as it comes.
pub fn relay(listener: TcpListener, server: SocketAddr) -> Arc<Mutex<Vec<u8>>> {
    let sent = Arc::<Mutex<Vec<u8>>>::default();
    let record = sent.clone();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(relay_one(client, server, record.clone()));
        }
    });
    sent
}

async fn relay_one(
    client: TcpStream,
    server: SocketAddr,
    record: Arc<Mutex<Vec<u8>>>,
) -> io::Result<()> {
    let (mut requests, mut to_client) = client.into_split();
    let (mut replies, mut to_server) = TcpStream::connect(server).await?.into_split();
    tokio::spawn(async move { io::copy(&mut replies, &mut to_client).await });
    let mut bytes = Vec::with_capacity(1 << 16);
    while requests.read_buf(&mut bytes).await? > 0 {
        to_server.write_all(&bytes).await?;
        record.lock().unwrap().append(&mut bytes);
    }
    Ok(())
}
