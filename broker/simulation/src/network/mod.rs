//! The network: turmoil's TCP stack on each host, and links between the hosts that delay and hold its packets.
//!
//! All of it runs on the main thread. A link that fails holds packets instead of dropping them, which is what TCP's
//! retransmissions amount to.

mod sockets;
mod stream;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::task::{Poll, Waker};

use turmoil_net::{EnterGuard, HostId, KernelConfig, Net, Packet, TcpFlags, TcpSegment, Transport};

use crate::os::{self, clock};
use crate::random::Random;
use crate::trace;
pub(crate) use sockets::serve_port;
pub(crate) use stream::Stream;

/// A connection's address on one host, and that of its other end.
type Ends = (SocketAddr, SocketAddr);

/// One direction between two hosts.
#[derive(Default)]
pub(crate) struct Link {
    /// How many faults hold its packets.
    pub(crate) cuts: usize,
    pub(crate) extra_delay_ms: u64,
    /// Each with its time of arrival.
    packets: VecDeque<(u64, Packet)>,
}

struct Network {
    stack: EnterGuard,
    hosts: BTreeMap<IpAddr, HostId>,
    links: BTreeMap<(IpAddr, IpAddr), Link>,
    connections: BTreeSet<Ends>,
    latency_ms_max: u64,
    random: Random,
    router: Option<Waker>,
}

thread_local! {
    static NETWORK: RefCell<Option<Network>> = const { RefCell::new(None) };
}

/// Runs `work`, and then lets the router send whatever that has caused.
fn with<T>(work: impl FnOnce(&mut Network) -> T) -> T {
    NETWORK.with_borrow_mut(|network| {
        let network = network.as_mut().expect("the network has started");
        if let Some(router) = network.router.take() {
            router.wake();
        }
        work(network)
    })
}

pub(crate) fn start(addresses: &[IpAddr], latency_ms_max: u64, random: Random) {
    let config = KernelConfig::default().mtu(1 << 16).recv_buf_cap(1 << 30).retx_threshold(u32::MAX);
    let mut net = Net::with_config(config);
    let hosts = addresses.iter().map(|address| (*address, net.add_host(*address))).collect();
    let (links, connections) = (BTreeMap::new(), BTreeSet::new());
    NETWORK.set(Some(Network {
        stack: net.enter(),
        hosts,
        links,
        connections,
        latency_ms_max,
        random,
        router: None,
    }));
    tokio::spawn(route());
    tokio::spawn(sockets::dial());
}

pub(crate) fn change_link(from: IpAddr, to: IpAddr, change: impl FnOnce(&mut Link)) {
    with(|network| change(network.links.entry((from, to)).or_default()));
}

/// Resets the connections of `host`, and returns their number. Without `tells_peers`, a peer
/// learns of it only from the response to its next packet.
pub(crate) fn reset(host: IpAddr, tells_peers: bool) -> usize {
    reset_if(|(local, _)| local.ip() == host, tells_peers)
}

/// Resets the connections that `host` has with `peer`, so that it never gets what is still on its way to it.
pub(crate) fn reset_between(host: IpAddr, peer: IpAddr) {
    reset_if(|(local, other)| (local.ip(), other.ip()) == (host, peer), true);
}

fn reset_if(is_reset: impl Fn(&Ends) -> bool, tells_peers: bool) -> usize {
    with(|network| {
        let selected: Vec<Ends> = network.connections.iter().copied().filter(is_reset).collect();
        for &(local, peer) in &selected {
            network.stack.deliver(reset_packet(peer, local));
            if tells_peers {
                network.send(reset_packet(local, peer));
            }
        }
        selected.len()
    })
}

fn reset_packet(from: SocketAddr, to: SocketAddr) -> Packet {
    let flags = TcpFlags { rst: true, ..TcpFlags::default() };
    let segment = TcpSegment {
        src_port: from.port(),
        dst_port: to.port(),
        seq: 0,
        ack: 0,
        flags,
        window: 0,
        payload: bytes::Bytes::new(),
    };
    Packet { src: from.ip(), dst: to.ip(), ttl: 64, payload: Transport::Tcp(segment) }
}

fn is_listening(address: SocketAddr) -> bool {
    os::with(|kernel| kernel.sockets.listeners.contains_key(&address))
}

async fn route() {
    let mut timer = pin!(tokio::time::sleep_until(clock::instant(0)));
    poll_fn(|context| {
        let next_ms = NETWORK.with_borrow_mut(|network| {
            let network = network.as_mut()?;
            while network.exchange() {}
            network.router = Some(context.waker().clone());
            let open = network.links.values().filter(|link| link.cuts == 0);
            open.filter_map(|link| Some(link.packets.front()?.0)).min()
        });
        if let Some(next) = next_ms.map(clock::instant) {
            if timer.deadline() != next {
                timer.as_mut().reset(next);
            }
            if timer.as_mut().poll(context).is_ready() {
                context.waker().wake_by_ref();
            }
        }
        Poll::Pending
    })
    .await
}

impl Network {
    /// Delivers the packets that are due and sends new ones. Returns whether more may follow at once.
    fn exchange(&mut self) -> bool {
        let now_ms = clock::now_ms();
        let mut packets = Vec::new();
        for link in self.links.values_mut().filter(|link| link.cuts == 0) {
            while let Some((_, packet)) = link.packets.pop_front_if(|(due_ms, _)| *due_ms <= now_ms) {
                packets.push(packet);
            }
        }
        for packet in packets.drain(..) {
            self.deliver(packet);
        }
        self.stack.egress_all(&mut packets);
        let mut has_delivered = false;
        for packet in packets {
            has_delivered |= self.send(packet);
        }
        has_delivered
    }

    /// Queues a packet. A bare acknowledgement is delivered at once if it can be, since that saves half the steps of
    /// a run. Returns whether it was.
    fn send(&mut self, packet: Packet) -> bool {
        let Transport::Tcp(segment) = &packet.payload else { return false };
        let is_bare =
            segment.payload.is_empty() && segment.flags == TcpFlags { ack: true, ..TcpFlags::default() };
        let link = self.links.entry((packet.src, packet.dst)).or_default();
        if is_bare && link.cuts == 0 && link.extra_delay_ms == 0 {
            self.stack.deliver(packet);
            return true;
        }
        let due_ms = clock::now_ms() + self.random.between(1, self.latency_ms_max) + link.extra_delay_ms;
        link.packets.push_back((due_ms.max(link.packets.back().map_or(0, |(due_ms, _)| *due_ms)), packet));
        false
    }

    fn deliver(&mut self, packet: Packet) {
        let Transport::Tcp(segment) = &packet.payload else { return };
        trace::mix_bytes(&segment.payload);
        let (from, to) = ((packet.src, segment.src_port).into(), (packet.dst, segment.dst_port).into());
        // turmoil cannot bind a port again while its old connections linger, so its listeners outlive the processes.
        if segment.flags.syn && !segment.flags.ack && !is_listening(to) {
            self.send(reset_packet(to, from));
        } else {
            self.stack.deliver(packet);
        }
    }
}
