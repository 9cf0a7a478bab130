//! Network partitions on the loopback network, without root.
//!
//! The [link layer](crate::proxy::link) sits in front of each node's controller and replication listeners. Clients
//! connect to the brokers directly.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context as _;
use tokio::sync::watch;

use super::Node;
use super::properties::{CONTROLLER_PORT, INTERNAL_PORT, add_internal_listener, move_behind_proxy};
use crate::proxy::Proxy;
use crate::proxy::link::{Link, peers};

/// The proxies of one cluster. They stop when this is dropped.
#[derive(Debug)]
pub(super) struct LinkProxies {
    isolated: watch::Sender<Vec<i32>>,
    /// Each node's ID, with a channel that tells the proxy on its controller listener which nodes are isolated. The
    /// list normally equals `isolated`. To block only a node's controller port, its list is set to that node alone.
    controllers: Vec<(i32, watch::Sender<Vec<i32>>)>,
    _proxy: Proxy,
}

impl LinkProxies {
    /// Starts proxies on the nodes' addresses, and moves the nodes' listeners behind the proxies. Call this before
    /// the nodes start.
    pub(super) fn start(nodes: &mut [Node]) -> anyhow::Result<Self> {
        let proxy = Proxy::new()?;
        let (isolated, receiver) = watch::channel(Vec::new());
        let processes = nodes.iter().map(|node| (node.id, Arc::clone(&node.latest_process))).collect();
        let lookups = peers::start(processes).context("starting the proxies")?;
        let mut controllers = Vec::new();
        for node in nodes {
            add_internal_listener(&mut node.settings, node.peer_ip);
            for port in [CONTROLLER_PORT, INTERNAL_PORT] {
                let front = SocketAddr::new(node.peer_ip, port);
                let Some(back) = move_behind_proxy(&mut node.settings, front) else { continue };
                let mut isolated = receiver.clone();
                if port == CONTROLLER_PORT {
                    let sender = watch::Sender::new(Vec::new());
                    isolated = sender.subscribe();
                    controllers.push((node.id, sender));
                }
                proxy.listen(front, back, Link { node: node.id, lookups: lookups.clone(), isolated })?;
            }
            node.write_properties()?;
        }
        Ok(Self { isolated, controllers, _proxy: proxy })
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
