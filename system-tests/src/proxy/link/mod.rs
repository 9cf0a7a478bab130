//! A layer that partitions the network. It stops forwarding data on connections that cross the network partition,
//! but keeps them open.

pub(crate) mod peers;

use std::io;

use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};

use super::{Layer, chunks};
use peers::{Lookup, Peer};

/// The layer in front of one listener of `node`.
pub(crate) struct Link {
    pub(crate) node: i32,
    pub(crate) lookups: mpsc::Sender<Lookup>,
    /// The nodes on one side of the network partition.
    pub(crate) isolated: watch::Receiver<Vec<i32>>,
}

impl Layer for Link {
    // The proxy connects to the node before it calls this. That skips the expensive lookup for a stopped node, which
    // its peers retry many times a second. As a side effect, connections to a stopped node fail immediately even
    // across a network partition.
    async fn relay(&self, client: TcpStream, node: TcpStream) -> anyhow::Result<()> {
        let (lookup, peer) = Lookup::new(client.peer_addr()?, client.local_addr()?);
        self.lookups.send(lookup).await?;
        chunks::relay(client, node, 1, || self.wait_until_up(&peer)).await
    }
}

impl Link {
    /// Waits until no network partition separates the node from `peer`. A peer that is not a node, such as an admin
    /// tool, counts as not isolated.
    async fn wait_until_up(&self, peer: &Peer) -> io::Result<()> {
        // If no node is isolated, do not wait for the slow lookup of the peer's node ID.
        if self.isolated.borrow().is_empty() {
            return Ok(());
        }

        let peer = peer.clone().node().await?;
        let is_up = |isolated: &Vec<i32>| {
            isolated.contains(&self.node) == peer.is_some_and(|id| isolated.contains(&id))
        };
        self.isolated.clone().wait_for(is_up).await.map(drop).map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;
    use crate::proxy::serve;

    /// A proxy in front of node 1. The test tells the proxy, via `lookups`, which node opened each connection.
    struct Fixture {
        front: SocketAddr,
        lookups: mpsc::Receiver<Lookup>,
        isolated: watch::Sender<Vec<i32>>,
    }

    impl Fixture {
        async fn new(back: SocketAddr) -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let front = listener.local_addr().unwrap();
            let (sender, lookups) = mpsc::channel(1000);
            let (isolated, receiver) = watch::channel(Vec::new());
            tokio::spawn(serve(listener, back, Link { node: 1, lookups: sender, isolated: receiver }));
            Self { front, lookups, isolated }
        }

        /// Connects through the proxy and sends one byte. Returns both sockets and the proxy's pending query for
        /// which node opened the connection.
        async fn send(&mut self, node: &TcpListener, byte: u8) -> (TcpStream, TcpStream, Lookup) {
            let mut peer = TcpStream::connect(self.front).await.unwrap();
            peer.write_u8(byte).await.unwrap();
            let (accepted, _) = node.accept().await.unwrap();
            (peer, accepted, self.lookups.recv().await.unwrap())
        }
    }

    #[tokio::test]
    async fn attempts_to_reach_a_down_node_cause_no_lookup() {
        // Simulate a stopped node with a bound but not listening port: it refuses connections, and no other test
        // can take it.
        let down = TcpSocket::new_v4().unwrap();
        down.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let mut proxy = Fixture::new(down.local_addr().unwrap()).await;

        for isolated in [vec![], vec![1], vec![2]] {
            proxy.isolated.send_replace(isolated);
            for _ in 0..20 {
                let mut attempt = TcpStream::connect(proxy.front).await.unwrap();
                tokio::select! {
                    biased;
                    _ = proxy.lookups.recv() => panic!("the peer was looked up"),
                    read = attempt.read_u8() => assert!(read.is_err()),
                }
            }
        }
        assert!(proxy.lookups.is_empty());
    }

    #[tokio::test]
    async fn bytes_do_not_wait_for_the_lookup_without_a_partition() {
        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut proxy = Fixture::new(node.local_addr().unwrap()).await;

        let (_peer, mut accepted, _unanswered) = proxy.send(&node, 7).await;

        assert_eq!(accepted.read_u8().await.unwrap(), 7);
    }

    #[tokio::test]
    async fn a_partition_holds_back_only_the_bytes_that_cross_it() {
        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut proxy = Fixture::new(node.local_addr().unwrap()).await;
        proxy.isolated.send_replace(vec![2]);

        let (_node_2, mut from_node_2, lookup) = proxy.send(&node, 2).await;
        lookup.answer(Some(2));
        let (_node_3, mut from_node_3, lookup) = proxy.send(&node, 3).await;
        lookup.answer(Some(3));

        assert_eq!(from_node_3.read_u8().await.unwrap(), 3);
        assert_eq!(from_node_2.try_read(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        proxy.isolated.send_replace(Vec::new());
        assert_eq!(from_node_2.read_u8().await.unwrap(), 2);
    }
}
