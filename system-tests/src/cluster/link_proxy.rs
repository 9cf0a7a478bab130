//! Network partitions on the loopback network, without root.
//!
//! A TCP proxy stands before each node's controller and replication listeners. It holds back the bytes of
//! connections that cross the partition, so both ends see silence, as on a cut cable. Clients connect directly.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::{fs, io};

use anyhow::Context as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use super::properties::{CONTROLLER_PORT, INTERNAL_PORT, add_internal_listener, move_behind_proxy};
use super::{Node, proxy_runtime};

const CHUNK_BYTES: usize = 64 << 10;
/// `/proc/net/tcp` can skip a socket while others open and close.
const LOOKUP_ATTEMPTS: usize = 3;

/// The latest process of each node.
type Processes = Arc<Vec<(i32, Arc<AtomicU32>)>>;

/// The proxies of one cluster. They stop when this is dropped.
#[derive(Debug)]
pub(super) struct LinkProxies {
    isolated: watch::Sender<Vec<i32>>,
    _runtime: Runtime,
}

impl LinkProxies {
    /// Takes over the addresses of nodes that have not started, and configures them to listen behind the proxies.
    pub(super) fn start(nodes: &mut [Node]) -> anyhow::Result<Self> {
        let runtime = proxy_runtime()?;
        let (isolated, receiver) = watch::channel(Vec::new());
        let processes: Processes =
            Arc::new(nodes.iter().map(|node| (node.id, Arc::clone(&node.latest_process))).collect());
        for node in nodes {
            add_internal_listener(&mut node.settings, node.address.ip());
            for port in [CONTROLLER_PORT, INTERNAL_PORT] {
                let front = SocketAddr::new(node.address.ip(), port);
                let Some(back) = move_behind_proxy(&mut node.settings, front) else { continue };
                let listener = runtime
                    .block_on(TcpListener::bind(front))
                    .with_context(|| format!("listening at {front}"))?;
                let proxy = Proxy {
                    node: node.id,
                    back,
                    processes: Arc::clone(&processes),
                    isolated: receiver.clone(),
                };
                runtime.spawn(async move {
                    while let Ok((inbound, _)) = listener.accept().await {
                        // After an error, such as a node that is down, the peer sees its connection close.
                        tokio::spawn(proxy.clone().connect(inbound));
                    }
                });
            }
            node.write_properties()?;
        }
        Ok(Self { isolated, _runtime: runtime })
    }

    /// Cuts these nodes off from the others, in place of those that were.
    pub(super) fn isolate(&self, nodes: &[i32]) {
        self.isolated.send_replace(nodes.to_vec());
    }
}

#[derive(Clone)]
struct Proxy {
    node: i32,
    back: SocketAddr,
    processes: Processes,
    isolated: watch::Receiver<Vec<i32>>,
}

impl Proxy {
    async fn connect(mut self, inbound: TcpStream) -> io::Result<()> {
        let (ends, processes) = ((inbound.peer_addr()?, inbound.local_addr()?), Arc::clone(&self.processes));
        let lookup = move || (0..LOOKUP_ATTEMPTS).find_map(|_| owner(ends, &processes));
        let peer = tokio::task::spawn_blocking(lookup).await?;
        self.wait_for_link(peer).await?;
        let outbound = TcpStream::connect(self.back).await?;
        inbound.set_nodelay(true)?;
        outbound.set_nodelay(true)?;
        let ((from_peer, to_peer), (from_node, to_node)) = (inbound.into_split(), outbound.into_split());
        tokio::try_join!(self.clone().copy(peer, from_peer, to_node), self.copy(peer, from_node, to_peer))
            .map(drop)
    }

    async fn copy(
        mut self,
        peer: Option<i32>,
        mut from: OwnedReadHalf,
        mut to: OwnedWriteHalf,
    ) -> io::Result<()> {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let read = from.read(&mut buffer).await;
            // The end of the connection does not cross the partition either.
            self.wait_for_link(peer).await?;
            match read? {
                0 => return Ok(()),
                length => to.write_all(buffer.get(..length).unwrap_or_default()).await?,
            }
        }
    }

    /// A peer that is no node, such as an admin tool, is on the side of the nodes that are not isolated.
    async fn wait_for_link(&mut self, peer: Option<i32>) -> io::Result<()> {
        let node = self.node;
        let is_up =
            |isolated: &Vec<i32>| isolated.contains(&node) == peer.is_some_and(|id| isolated.contains(&id));
        self.isolated.wait_for(is_up).await.map(drop).map_err(io::Error::other)
    }
}

/// The node whose process has the socket from `local` to `remote`. On loopback, all share one source address.
fn owner((local, remote): (SocketAddr, SocketAddr), processes: &Processes) -> Option<i32> {
    let table = fs::read_to_string("/proc/thread-self/net/tcp").ok()?;
    // Java connects through IPv6 sockets, whose mapped addresses end in the same digits.
    let table = table + &fs::read_to_string("/proc/thread-self/net/tcp6").unwrap_or_default();
    let (local, remote) = (as_in_table(local)?, as_in_table(remote)?);
    let inode = table.lines().find_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        (fields.next()?.ends_with(&local) && fields.next()?.ends_with(&remote)).then(|| fields.nth(6))?
    })?;
    let socket = format!("socket:[{inode}]");
    let has_socket = |process: &str| {
        let mut descriptors = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
        descriptors
            .any(|entry| fs::read_link(entry.path()).is_ok_and(|target| target.as_os_str() == &*socket))
    };
    let found = processes.iter().find(|(_, process)| {
        let process = process.load(Ordering::Relaxed).to_string();
        // A wrapper, such as that of `--sabotage`, runs the broker as its child.
        let children =
            || fs::read_to_string(format!("/proc/{process}/task/{process}/children")).unwrap_or_default();
        has_socket(&process) || children().split_whitespace().any(has_socket)
    });
    found.map(|(node, _)| *node)
}

/// An address as `/proc/net/tcp` prints it.
fn as_in_table(address: SocketAddr) -> Option<String> {
    let SocketAddr::V4(address) = address else { return None };
    Some(format!("{:08X}:{:04X}", u32::from_ne_bytes(address.ip().octets()), address.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_traced_to_the_process_that_opened_it() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let ends = (stream.local_addr().unwrap(), stream.peer_addr().unwrap());
        let node = |id, process| (id, Arc::new(AtomicU32::new(process)));
        let processes = Arc::new(vec![node(1, 0), node(2, std::process::id())]);
        assert_eq!((0..LOOKUP_ATTEMPTS).find_map(|_| owner(ends, &processes)), Some(2));
        assert_eq!(owner(ends, &Arc::new(vec![node(1, 0)])), None);
    }
}
