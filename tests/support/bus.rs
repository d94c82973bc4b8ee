//! Relays the bus of a cluster, so that a node can be cut off from its peers while clients still
//! reach it.

use tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::server::Server;
use super::shards::Shards;
use super::wait::eventually;

/// Where a bus message has the id of its sender.
const SENDER: std::ops::Range<usize> = 40..80;

pub struct Bus {
    /// The id of the node that is cut off.
    cut: watch::Sender<String>,
}

impl Bus {
    /// Has each node announce a relay as its bus port, and waits until all peers use it.
    pub async fn of(shards: &Shards) -> Self {
        let cut = watch::Sender::default();
        let mut ports = Vec::new();
        for node in &shards.nodes {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let port = listener.local_addr().unwrap().port();
            let id: String = node.ask("CLUSTER MYID").await;
            let real = node.addr().port() + 10_000;
            let cut = cut.subscribe();
            tokio::spawn(async move {
                while let Ok((peer, _)) = listener.accept().await {
                    tokio::spawn(relay(peer, real, id.clone(), cut.clone()));
                }
            });
            node.run(&format!("CONFIG SET cluster-announce-bus-port {port}"))
                .await;
            ports.push(format!("@{port}"));
        }
        for node in &shards.nodes {
            eventually("the relays are used", async || {
                let peers: String = node.ask("CLUSTER NODES").await;
                let mut peers = peers.lines().filter(|peer| !peer.contains("myself"));
                peers.all(|peer| {
                    peer.contains(" connected") && ports.iter().any(|port| peer.contains(port))
                })
            })
            .await;
        }
        Self { cut }
    }

    pub async fn cut_off(&self, node: &Server) {
        self.cut.send_replace(node.ask("CLUSTER MYID").await);
    }

    pub fn heal(&self) {
        self.cut.send_replace(String::new());
    }
}

async fn relay(
    mut peer: TcpStream,
    port: u16,
    target: String,
    mut cut: watch::Receiver<String>,
) -> io::Result<()> {
    let mut header = [0; SENDER.end];
    peer.read_exact(&mut header).await?;
    let is_cut = |id: &String| *id == target || *id.as_bytes() == header[SENDER];
    let mut node = TcpStream::connect(("127.0.0.1", port)).await?;
    node.write_all(&header).await?;
    tokio::select! {
        biased;
        _ = cut.wait_for(is_cut) => {}
        ended = io::copy_bidirectional(&mut peer, &mut node) => return ended.map(drop),
    }
    // As in a partition, both ends stay open and hear nothing.
    let _ = cut.wait_for(|id| !is_cut(id)).await;
    Ok(())
}
