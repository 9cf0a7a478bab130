//! Makes nodes reach each other by host names whose IP addresses change, like Kubernetes pods. Clients keep using
//! the original addresses.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::process::Command;

use anyhow::Context as _;

use super::{Cluster, Node};
use crate::cluster::backend::Link;

const FILE: &str = "hosts";

/// Runs `server` in a mount namespace in which `hosts` is `/etc/hosts`.
pub(super) fn with_hosts_file(hosts: &Path, server: &Command) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-ec", r#"mount --bind "$0" /etc/hosts; exec "$@""#]).arg(hosts);
    command.arg(server.get_program()).args(server.get_args());
    command.envs(server.get_envs().filter_map(|(name, value)| Some((name, value?))));
    command
}

/// Gives each node's controller and replication listeners a host name and a separate IP address. Call this before
/// the nodes first start.
pub(super) fn assign(nodes: &mut [Node]) -> anyhow::Result<()> {
    let named: Vec<_> = nodes.iter().map(|node| (node.address.ip(), node.name())).collect();
    for node in nodes.iter_mut() {
        let ip = node.address.ip();
        let controller = format!("CONTROLLER://{ip}:{}", super::properties::CONTROLLER_PORT);
        node.settings.entry("advertised.listeners".into()).or_default().push_str(&format!(",{controller}"));
        for (key, prefix) in [
            ("advertised.listeners", "INTERNAL://"),
            ("advertised.listeners", "CONTROLLER://"),
            ("controller.quorum.voters", "@"),
        ] {
            let list = node.settings.entry(key.into()).or_default();
            for (ip, name) in &named {
                *list = list.replace(&format!("{prefix}{ip}:"), &format!("{prefix}{name}:"));
            }
        }
        node.take_next_address()?;
    }
    publish(nodes)
}

/// Rewrites the nodes' hosts files so that each host name resolves to its node's current address.
fn publish(nodes: &mut [Node]) -> anyhow::Result<()> {
    let mut text = String::from("127.0.0.1 localhost\n");
    for node in &*nodes {
        writeln!(text, "{} {}", node.peer_ip, node.name())?;
    }
    for node in nodes {
        node.hosts_file = Some(node.host.write(FILE, &text)?);
    }
    Ok(())
}

impl Node {
    fn name(&self) -> String {
        format!("node{}", self.id)
    }

    /// Moves the node to an unused IP address by adding 10 to the last octet. With fewer than ten nodes, addresses
    /// cannot collide.
    fn take_next_address(&mut self) -> anyhow::Result<()> {
        let old = self.peer_ip;
        let IpAddr::V4(current) = old else { anyhow::bail!("{old} is no IPv4 address") };
        let [first, second, third, last] = current.octets();
        let last = last.checked_add(10).context("the addresses are used up")?;
        let new = Ipv4Addr::new(first, second, third, last).into();
        self.host.replace_second_address(Some(old).filter(|old| *old != self.address.ip()), new)?;

        self.peer_ip = new;
        let listeners = self.settings.entry("listeners".into()).or_default();
        for prefix in ["INTERNAL://", "CONTROLLER://"] {
            *listeners = listeners.replace(&format!("{prefix}{old}:"), &format!("{prefix}{new}:"));
        }
        self.write_properties()
    }
}

impl Cluster {
    /// Kills a node as if its machine had vanished. All packets to its old address are dropped, so its peers see no
    /// connection reset. The node will restart at a new address, but its host name resolves to the old one until
    /// [`Self::publish_names`] is called.
    pub(crate) fn vanish(&mut self, id: i32) -> anyhow::Result<()> {
        let old = self.find(id)?.peer_ip;
        self.former_addresses.push(old);
        let link = Link { cut_from: self.former_addresses.clone(), ..Link::default() };
        self.nodes.iter().try_for_each(|node| node.link(&link))?;

        let node = self.node(id)?;
        node.take_next_address()?;
        node.kill();
        node.events.instant("new address");
        Ok(())
    }

    pub(crate) fn publish_names(&mut self) -> anyhow::Result<()> {
        publish(&mut self.nodes)
    }
}
