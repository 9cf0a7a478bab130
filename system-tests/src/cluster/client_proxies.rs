//! Puts a proxy in front of each broker's client listener to inject [client faults](crate::proxy::client_faults).

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context as _;
use parking_lot::Mutex;

use super::events::EventSource;
use super::properties::{add_internal_listener, move_behind_proxy};
use super::{Cluster, Node};
use crate::proxy::Proxy;
use crate::proxy::client_faults::{ClientFault, ClientFaults, Rules};

/// The port of the plaintext-to-TLS forwarders in a secure cluster that has fault proxies. The proxies parse
/// plaintext requests, so they sit in front of the forwarders.
pub(super) const FORWARDER_PORT: u16 = 29_292;

/// The proxies of one cluster. They stop when this is dropped.
#[derive(Debug)]
pub(super) struct ClientProxies {
    rules: Arc<Mutex<Rules>>,
    pub(super) events: EventSource,
    _proxy: Proxy,
}

impl ClientProxies {
    /// Starts a proxy on each node's client address. The nodes must not have started yet.
    pub(super) fn start(nodes: &mut [Node], is_secure: bool) -> anyhow::Result<Self> {
        let proxy = Proxy::new()?;
        let rules = Arc::default();
        let events = EventSource::default();
        for node in nodes {
            // Give replication its own listener, so that it bypasses the proxy.
            add_internal_listener(&mut node.settings, node.peer_ip);
            let front = node.address;
            if let Some(back) = move_behind_proxy(&mut node.settings, front) {
                let back = if is_secure { SocketAddr::new(front.ip(), FORWARDER_PORT) } else { back };
                let events = events.clone();
                let on_end = Box::new(move |rules: &Rules| record(&events, rules));
                proxy.listen(
                    front,
                    back,
                    ClientFaults { node: node.id, rules: Arc::clone(&rules), on_end },
                )?;
            }
            node.write_properties()?;
        }
        Ok(Self { rules, events, _proxy: proxy })
    }

    fn update(&self, change: impl FnOnce(&mut Rules)) {
        let mut rules = self.rules.lock();
        change(&mut rules);
        record(&self.events, &rules);
    }
}

/// Records the currently active client faults for the test report.
fn record(events: &EventSource, rules: &Rules) {
    let names = rules.in_effect().map(|(fault, nodes)| match nodes {
        [node] => format!("{fault} on node {node}"),
        _ => format!("{fault} on nodes {nodes:?}"),
    });
    events.replace("", names);
}

impl Cluster {
    pub(crate) fn add_client_fault(&self, fault: &ClientFault, nodes: &[i32]) -> anyhow::Result<()> {
        let proxies =
            self.client_proxies.as_ref().context("the cluster was started without client proxies")?;
        proxies.update(|rules| rules.add(fault.clone(), nodes));
        Ok(())
    }

    pub(crate) fn remove_client_faults(&self, nodes: &[i32]) {
        if let Some(proxies) = &self.client_proxies {
            proxies.update(|rules| rules.remove(nodes));
        }
    }

    /// The names of the client faults in effect on a node.
    pub(crate) fn client_faults(&self, node: i32) -> Vec<&'static str> {
        let Some(proxies) = &self.client_proxies else { return Vec::new() };
        let rules = proxies.rules.lock();
        rules.in_effect().filter(|(_, nodes)| nodes.contains(&node)).map(|(fault, _)| fault.name()).collect()
    }

    /// Every client fault so far, with the number of requests that it has affected.
    pub(crate) fn client_fault_hits(&self) -> Vec<(ClientFault, u64)> {
        self.client_proxies.as_ref().map(|proxies| proxies.rules.lock().hits()).unwrap_or_default()
    }
}
