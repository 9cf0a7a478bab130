//! Finds the node that opened a connection. On loopback all nodes share one source address, so only the
//! owner of the socket tells them apart.
//!
//! `/proc/net/tcp` lists every socket on the machine and is slow to read. A single thread therefore handles the
//! lookups for a whole cluster, and reads the file once for all pending lookups.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::{fs, io, thread};

use tokio::sync::{mpsc, watch};

/// The maximum number of queued lookups. Further connections wait until the queue has capacity.
const QUEUE_LENGTH: usize = 1024;
/// The number of attempts to find a socket. Retries are needed because a read of `/proc/net/tcp` can miss a socket
/// while other sockets open and close.
const ATTEMPTS: usize = 3;
/// The length of an IPv4 address and port in `/proc/net/tcp`, such as `0100007F:2384`.
const ADDRESS_LENGTH: usize = 13;

/// Each node's ID with the PID of its most recent process.
type Processes = Vec<(i32, Arc<AtomicU32>)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owner {
    Pending,
    Node(i32),
    Other,
}

/// A request to find out which node owns a socket.
#[derive(Debug)]
pub(crate) struct Lookup {
    local: SocketAddr,
    remote: SocketAddr,
    owner: watch::Sender<Owner>,
}

/// The result of a [`Lookup`].
#[derive(Clone, Debug)]
pub(super) struct Peer(watch::Receiver<Owner>);

impl Lookup {
    /// Creates a lookup for the socket connected from `local` to `remote`, and a handle to await the result.
    pub(super) fn new(local: SocketAddr, remote: SocketAddr) -> (Self, Peer) {
        let (owner, receiver) = watch::channel(Owner::Pending);
        (Self { local, remote, owner }, Peer(receiver))
    }

    pub(super) fn answer(self, node: Option<i32>) {
        self.owner.send_replace(node.map_or(Owner::Other, Owner::Node));
    }
}

impl Peer {
    /// Waits for the lookup. Returns `None` if no node has the socket.
    pub(super) async fn node(&mut self) -> io::Result<Option<i32>> {
        let owner = self.0.wait_for(|owner| *owner != Owner::Pending).await.map_err(io::Error::other)?;
        Ok(match *owner {
            Owner::Node(id) => Some(id),
            Owner::Pending | Owner::Other => None,
        })
    }
}

/// Starts the thread that answers lookups. It ends when the last sender is dropped.
pub(crate) fn start(processes: Processes) -> io::Result<mpsc::Sender<Lookup>> {
    let (sender, mut receiver) = mpsc::channel(QUEUE_LENGTH);
    thread::Builder::new().name("proxy-peers".into()).spawn(move || {
        let mut batch = Vec::new();
        while receiver.blocking_recv_many(&mut batch, QUEUE_LENGTH) > 0 {
            answer_all(std::mem::take(&mut batch), &processes, read_table);
        }
    })?;
    Ok(sender)
}

fn answer_all(mut lookups: Vec<Lookup>, processes: &Processes, mut read_table: impl FnMut() -> String) {
    for _ in 0..ATTEMPTS {
        lookups.retain(|lookup| !lookup.owner.is_closed());
        if lookups.is_empty() {
            return;
        }

        let table = read_table();
        let inodes: HashMap<_, _> = table.lines().filter_map(parse_socket).collect();
        let owners = socket_owners(processes);
        let owner = |lookup: &Lookup| {
            let local = as_in_table(lookup.local)?;
            let remote = as_in_table(lookup.remote)?;
            let inode = inodes.get(&(local.as_str(), remote.as_str()))?;
            owners.get(inode).copied()
        };
        for lookup in std::mem::take(&mut lookups) {
            match owner(&lookup) {
                Some(node) => lookup.answer(Some(node)),
                None => lookups.push(lookup),
            }
        }
    }
    lookups.into_iter().for_each(|lookup| lookup.answer(None));
}

fn read_table() -> String {
    // Read `tcp6` too, because Java uses IPv6 sockets with IPv4-mapped addresses.
    let files = ["/proc/thread-self/net/tcp", "/proc/thread-self/net/tcp6"];
    files.map(|file| fs::read_to_string(file).unwrap_or_default()).concat()
}

/// Parses the local address, remote address and inode from a line of `/proc/net/tcp`. Returns `None` for a closed
/// socket (inode 0).
fn parse_socket(line: &str) -> Option<((&str, &str), u64)> {
    let mut fields = line.split_whitespace().skip(1);
    let local = ipv4_part(fields.next()?)?;
    let remote = ipv4_part(fields.next()?)?;
    let inode = fields.nth(6)?.parse().ok().filter(|inode| *inode != 0)?;
    Some(((local, remote), inode))
}

fn ipv4_part(address: &str) -> Option<&str> {
    address.get(address.len().checked_sub(ADDRESS_LENGTH)?..)
}

/// An address as `/proc/net/tcp` prints it.
fn as_in_table(address: SocketAddr) -> Option<String> {
    let SocketAddr::V4(address) = address else { return None };
    Some(format!("{:08X}:{:04X}", u32::from_ne_bytes(address.ip().octets()), address.port()))
}

/// Maps the inode number of each socket that a node has open to that node's ID.
fn socket_owners(processes: &Processes) -> HashMap<u64, i32> {
    let mut owners = HashMap::new();
    for (node, process) in processes {
        let process = process.load(Ordering::Relaxed).to_string();
        // Include child processes, because the broker may run under a wrapper, as with `--sabotage`.
        let children =
            fs::read_to_string(format!("/proc/{process}/task/{process}/children")).unwrap_or_default();
        for process in children.split_whitespace().chain([process.as_str()]) {
            owners.extend(socket_inodes(process).into_iter().map(|inode| (inode, *node)));
        }
    }
    owners
}

fn socket_inodes(process: &str) -> Vec<u64> {
    let descriptors = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
    let inodes = descriptors.filter_map(|descriptor| {
        let target = fs::read_link(descriptor.path()).ok()?;
        target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    });
    inodes.collect()
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    fn node(id: i32, process: u32) -> (i32, Arc<AtomicU32>) {
        (id, Arc::new(AtomicU32::new(process)))
    }

    fn lookup(stream: &TcpStream) -> (Lookup, Peer) {
        Lookup::new(stream.local_addr().unwrap(), stream.peer_addr().unwrap())
    }

    #[tokio::test]
    async fn a_connection_is_traced_to_the_process_that_opened_it() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();

        for (processes, expected) in
            [(vec![node(1, 0), node(2, std::process::id())], Some(2)), (vec![node(1, 0)], None)]
        {
            let (lookup, mut peer) = lookup(&stream);
            start(processes).unwrap().send(lookup).await.unwrap();
            assert_eq!(peer.node().await.unwrap(), expected);
        }
    }

    #[test]
    fn waiting_lookups_share_the_readings_of_the_table() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let streams: Vec<_> = (0..50).map(|_| TcpStream::connect(address).unwrap()).collect();
        let (lookups, peers): (Vec<_>, Vec<_>) = streams.iter().map(lookup).unzip();

        let mut readings = 0;
        answer_all(lookups, &vec![node(2, std::process::id())], || {
            readings += 1;
            read_table()
        });

        assert!(readings <= ATTEMPTS, "{readings}");
        assert!(peers.iter().all(|peer| *peer.0.borrow() == Owner::Node(2)));
    }

    #[test]
    fn a_connection_that_has_ended_is_not_looked_up() {
        let address = "127.0.0.1:1".parse().unwrap();
        let (lookup, peer) = Lookup::new(address, address);
        drop(peer);

        answer_all(vec![lookup], &Vec::new(), || panic!("the table was read"));
    }

    #[test]
    fn a_mapped_ipv6_socket_is_found_by_its_ipv4_address() {
        let line = "0: 0000000000000000FFFF00000100007F:A1B2 0000000000000000FFFF00000201007F:2385 01 \
                    00000000:00000000 00:00000000 00000000 0 0 4711 1 0 20 4 30 10 -1";

        assert_eq!(parse_socket(line), Some((("0100007F:A1B2", "0201007F:2385"), 4711)));
    }
}
