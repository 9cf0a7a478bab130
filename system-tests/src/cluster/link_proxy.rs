//! Network partitions on the loopback network, without root.
//!
//! A TCP proxy sits in front of each node's controller and replication listeners. It stops forwarding data on
//! connections that cross the network partition but keeps them open, as if a cable had been cut. Clients connect to
//! the brokers directly.

mod peers;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};

use super::properties::{CONTROLLER_PORT, INTERNAL_PORT, add_internal_listener, move_behind_proxy};
use super::{Node, proxy_runtime};
use peers::{Lookup, Peer};

const CHUNK_BYTES: usize = 64 << 10;

/// The proxies of one cluster. They stop when this is dropped.
#[derive(Debug)]
pub(super) struct LinkProxies {
    isolated: watch::Sender<Vec<i32>>,
    /// Each node's ID, with a channel that tells the proxy on its controller listener which nodes are isolated. The
    /// list normally equals `isolated`. To block only a node's controller port, its list is set to that node alone.
    controllers: Vec<(i32, watch::Sender<Vec<i32>>)>,
    _runtime: Runtime,
}

impl LinkProxies {
    /// Starts proxies on the nodes' addresses, and moves the nodes' listeners behind the proxies. Call this before
    /// the nodes start.
    pub(super) fn start(nodes: &mut [Node]) -> anyhow::Result<Self> {
        let runtime = proxy_runtime()?;
        let (isolated, receiver) = watch::channel(Vec::new());
        let processes = nodes.iter().map(|node| (node.id, Arc::clone(&node.latest_process))).collect();
        let lookups = peers::start(processes).context("starting the proxies")?;
        let mut controllers = Vec::new();
        for node in nodes {
            add_internal_listener(&mut node.settings, node.peer_ip);
            for port in [CONTROLLER_PORT, INTERNAL_PORT] {
                let front = SocketAddr::new(node.peer_ip, port);
                let Some(back) = move_behind_proxy(&mut node.settings, front) else { continue };
                let listener = runtime
                    .block_on(TcpListener::bind(front))
                    .with_context(|| format!("listening at {front}"))?;
                let mut isolated = receiver.clone();
                if port == CONTROLLER_PORT {
                    let sender = watch::Sender::new(Vec::new());
                    isolated = sender.subscribe();
                    controllers.push((node.id, sender));
                }
                let proxy = Proxy { node: node.id, back, lookups: lookups.clone(), isolated };
                runtime.spawn(proxy.serve(listener));
            }
            node.write_properties()?;
        }
        Ok(Self { isolated, controllers, _runtime: runtime })
    }

    /// Isolates `nodes`, replacing any earlier network partition, and blocks other nodes' connections to the
    /// controller listeners of the `firewalled` nodes.
    pub(super) fn isolate(&self, nodes: &[i32], firewalled: &[i32]) {
        self.isolated.send_replace(nodes.to_vec());
        for (id, isolated) in &self.controllers {
            isolated.send_replace(if firewalled.contains(id) { vec![*id] } else { nodes.to_vec() });
        }
    }
}

#[derive(Clone)]
struct Proxy {
    node: i32,
    back: SocketAddr,
    lookups: mpsc::Sender<Lookup>,
    isolated: watch::Receiver<Vec<i32>>,
}

impl Proxy {
    async fn serve(self, listener: TcpListener) {
        while let Ok((inbound, _)) = listener.accept().await {
            // Errors are ignored: the peer just sees its connection close.
            tokio::spawn(self.clone().connect(inbound));
        }
    }

    async fn connect(self, inbound: TcpStream) -> io::Result<()> {
        // Connect to the destination before the expensive lookup of which node opened the connection. This skips the
        // lookup for a stopped node, which its peers retry many times a second. As a side effect, connections to a
        // stopped node fail immediately even across a network partition.
        let outbound = TcpStream::connect(self.back).await?;
        inbound.set_nodelay(true)?;
        outbound.set_nodelay(true)?;

        let (lookup, peer) = Lookup::new(inbound.peer_addr()?, inbound.local_addr()?);
        self.lookups.send(lookup).await.map_err(io::Error::other)?;
        let link = Link { node: self.node, peer, isolated: self.isolated };

        let (from_peer, to_peer) = inbound.into_split();
        let (from_node, to_node) = outbound.into_split();
        tokio::try_join!(link.clone().copy(from_peer, to_node), link.copy(from_node, to_peer)).map(drop)
    }
}

/// The two ends of a proxied connection, used to decide whether a network partition separates them.
#[derive(Clone)]
struct Link {
    node: i32,
    peer: Peer,
    isolated: watch::Receiver<Vec<i32>>,
}

impl Link {
    async fn copy(mut self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> io::Result<()> {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let read = from.read(&mut buffer).await;
            // Wait before looking at the read's result: a network partition delays EOF and errors as well as data.
            self.wait_until_up().await?;
            match read? {
                0 => return Ok(()),
                length => to.write_all(buffer.get(..length).unwrap_or_default()).await?,
            }
        }
    }

    /// Waits until no network partition separates the two ends. A peer that is not a node, such as an admin tool,
    /// counts as not isolated.
    async fn wait_until_up(&mut self) -> io::Result<()> {
        // If no node is isolated, do not wait for the slow lookup of the peer's node ID.
        if self.isolated.borrow().is_empty() {
            return Ok(());
        }

        let peer = self.peer.node().await?;
        let node = self.node;
        let is_up =
            |isolated: &Vec<i32>| isolated.contains(&node) == peer.is_some_and(|id| isolated.contains(&id));
        self.isolated.wait_for(is_up).await.map(drop).map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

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
            tokio::spawn(Proxy { node: 1, back, lookups: sender, isolated: receiver }.serve(listener));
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
