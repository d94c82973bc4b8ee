//! Makes a real Redis look like another server, by editing its `INFO` on the way to the client.

use std::net::SocketAddr;

use tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::resp;

#[derive(Clone, Copy)]
pub enum Imitation {
    /// These fields are missing.
    Without(&'static [&'static str]),
    /// These fields are all zeros.
    Zeros(&'static [&'static str]),
}

impl Imitation {
    pub const DRAGONFLY: Self = Self::Without(&["run_id", "master_replid2", "server_time_usec"]);
    pub const GARNET: Self = Self::Zeros(&["master_replid"]);
    pub const KVROCKS: Self = Self::Without(&["run_id", "master_replid", "master_replid2"]);
    pub const REDIS_6_0: Self = Self::Without(&["server_time_usec"]);

    /// Listens at the returned address until the runtime ends.
    pub async fn in_front_of(self, server: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(self.relay(client, server));
            }
        });
        address
    }

    async fn relay(self, mut client: TcpStream, server: SocketAddr) -> io::Result<()> {
        client.set_nodelay(true)?;
        let (mut replies, mut to_server) = TcpStream::connect(server).await?.into_split();
        let (mut requests, mut to_client) = client.split();
        let edited = async {
            let mut buffer = Vec::new();
            while replies.read_buf(&mut buffer).await? > 0 {
                while let Some(mut frame) = resp::take_frame(&mut buffer) {
                    frame
                        .split_mut(|byte| b"\r\n".contains(byte))
                        .for_each(|line| self.edit(line));
                    to_client.write_all(&frame).await?;
                }
            }
            Ok(())
        };
        tokio::select! {
            ended = edited => ended,
            ended = io::copy(&mut requests, &mut to_server) => ended.map(drop),
        }
    }

    /// Keeps the length, so that the frame stays valid.
    fn edit(self, line: &mut [u8]) {
        let (Self::Without(fields) | Self::Zeros(fields)) = self;
        let field = fields
            .iter()
            .find(|field| line.starts_with(format!("{field}:").as_bytes()));
        match (self, field) {
            (Self::Without(_), Some(_)) => line.fill(b'#'),
            (Self::Zeros(_), Some(field)) => line[field.len() + 1..].fill(b'0'),
            (_, None) => {}
        }
    }
}
