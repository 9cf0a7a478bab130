//! Changes a node's inter-broker and controller address. Its client address stays the same, as behind a load
//! balancer.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::Context as _;

use super::link_proxy::LinkProxies;
use super::properties::{CONTROLLER_ID, Properties};
use super::{Cluster, Node};
use crate::cluster::backend::Skip;

impl Node {
    /// An alternate IP address for the node, within the cluster's own loopback /24. `None` on other networks.
    pub(super) fn spare_ip(&self) -> Option<IpAddr> {
        let IpAddr::V4(ip) = self.address.ip() else { return None };
        let [first, second, third, id] = ip.octets();
        ip.is_loopback().then_some(Ipv4Addr::new(first, second, third, id.checked_add(CONTROLLER_ID)?).into())
    }
}

impl Cluster {
    /// Switches the controller and replication listeners of these stopped nodes to their alternate IP address, and
    /// updates every node's voter list.
    pub(crate) fn change_addresses(&mut self, ids: &[i32]) -> anyhow::Result<()> {
        for id in ids {
            let node = self.node(*id)?;
            let spare = node.spare_ip().ok_or(Skip("changing an address needs the loopback backend"))?;
            let old = node.peer_ip;
            let new = if old == spare { node.address.ip() } else { spare };
            node.peer_ip = new;
            node.events.instant("new address");
            self.nodes.iter_mut().for_each(|node| readdress(&mut node.settings, old, new));
        }

        // Restart the inter-node proxies on the new addresses. Drop the old proxies first, so that they release their
        // ports.
        if self.link_proxies.take().is_some() {
            self.nodes.extend(self.controller.take());
            let proxies = LinkProxies::start(&mut self.nodes);
            self.controller = self.nodes.pop_if(|node| node.id == i32::from(CONTROLLER_ID));
            let proxies = proxies.context("moving the link proxies")?;
            proxies.isolate(&self.isolated, &self.firewalled);
            self.link_proxies = Some(proxies);
        }
        self.nodes.iter_mut().try_for_each(Node::write_properties)
    }
}

/// Replaces the IP address `old` with `new` in the inter-broker and controller listeners and in the voter list. The
/// client listener is left unchanged.
fn readdress(settings: &mut Properties, old: IpAddr, new: IpAddr) {
    for key in ["listeners", "advertised.listeners", "controller.quorum.voters"] {
        let Some(list) = settings.get_mut(key) else { continue };
        for prefix in ["INTERNAL://", "CONTROLLER://", "@"] {
            *list = list.replace(&format!("{prefix}{old}:"), &format!("{prefix}{new}:"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_and_other_voters_keep_their_addresses() {
        let settings = |listeners: &str, voters: &str| {
            [("listeners", listeners), ("controller.quorum.voters", voters)]
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
        };
        let mut found =
            settings("PLAINTEXT://127.1.1.1:1,CONTROLLER://127.1.1.1:2", "1@127.1.1.1:2,11@127.1.1.11:2")
                .into();
        readdress(&mut found, [127, 1, 1, 1].into(), [127, 1, 1, 101].into());
        let expected =
            settings("PLAINTEXT://127.1.1.1:1,CONTROLLER://127.1.1.101:2", "1@127.1.1.101:2,11@127.1.1.11:2");
        assert_eq!(found, expected.into());
    }
}
