//! Nodes in network namespaces of their own, whose links can be cut and slowed.
//!
//! A bridge connects the nodes with the runner, which also enters a namespace. The machine's own network is
//! untouched, and the kernel removes everything when the last process inside exits.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use rustix::thread::{UnshareFlags, unshare_unsafe};

use super::local::{LocalHost, Network, enter};
use super::{Backend, Host, Link, Skip};

/// The last octet of the runner's address on the bridge. Nodes use their ID.
const RUNNER: u8 = 254;
/// An unused MAC address. Packets sent to it are silently dropped.
const BLACKHOLE_MAC: &str = "02:00:00:00:00:00";

/// Runs nodes as local processes, each in its own network namespace. Requires root.
#[derive(Clone, Copy, Debug, Default)]
pub struct Namespaces;

impl Backend for Namespaces {
    fn hosts(&self, folder: &Path, nodes: &[u8]) -> anyhow::Result<Vec<Arc<dyn Host>>> {
        if !rustix::process::geteuid().is_root() {
            return Err(Skip("network namespaces need root").into());
        }
        let hub = Arc::new(Hub::enter().context("making a network namespace")?);
        let host = |node: &u8| -> anyhow::Result<Arc<dyn Host>> {
            let home = folder.join(format!("node-{node}"));
            Ok(Arc::new(LocalHost::new(home, address(*node), Spoke::connect(&hub, *node)?)))
        };
        nodes.iter().map(host).collect()
    }

    fn has_links(&self) -> bool {
        true
    }
}

fn address(node: u8) -> IpAddr {
    Ipv4Addr::new(10, 92, 93, node).into()
}

/// The network namespace that contains the bridge between the nodes. The test runner's thread, and any threads that
/// it starts, stay in this namespace until the `Hub` is dropped.
#[derive(Debug)]
struct Hub {
    outside: File,
}

impl Hub {
    fn enter() -> anyhow::Result<Self> {
        let outside = own_namespace()?;
        unshare_network()?;
        let hub = Self { outside };
        let bridge = format!(
            "ip link set lo up; ip link add hub type bridge; ip addr add {}/24 dev hub; ip link set hub up",
            address(RUNNER)
        );
        shell(&bridge, None)?;
        Ok(hub)
    }
}

impl Drop for Hub {
    fn drop(&mut self) {
        if let Err(error) = enter(self.outside.as_fd()) {
            tracing::warn!(%error, "cannot leave the network namespace of a cluster");
        }
    }
}

/// A node's namespace, connected to the bridge by a veth pair.
#[derive(Debug)]
struct Spoke {
    namespace: File,
    _hub: Arc<Hub>,
}

impl Spoke {
    fn connect(hub: &Arc<Hub>, node: u8) -> anyhow::Result<Self> {
        // `unshare` moves the calling thread into the new namespace, so use a temporary thread.
        let made = std::thread::spawn(|| unshare_network().and_then(|()| own_namespace())).join();
        let namespace = made.ok().context("making a network namespace")??;
        let namespace_path = format!("/proc/{}/fd/{}", std::process::id(), namespace.as_raw_fd());
        shell(
            &format!(
                "ip link add n{node} type veth peer name eth0 netns {namespace_path}; ip link set n{node} master hub up"
            ),
            None,
        )?;
        let address = address(node);
        shell(
            &format!("ip link set lo up; ip addr add {address}/24 dev eth0; ip link set eth0 up"),
            Some(namespace.as_fd()),
        )?;
        Ok(Self { namespace, _hub: Arc::clone(hub) })
    }
}

impl Network for Spoke {
    fn namespace(&self) -> Option<BorrowedFd<'_>> {
        Some(self.namespace.as_fd())
    }

    fn link(&self, link: &Link) -> anyhow::Result<()> {
        let mut commands = String::from("ip neigh flush dev eth0 nud permanent; ");
        for peer in &link.cut_from {
            commands += &format!("ip neigh replace {peer} lladdr {BLACKHOLE_MAC} dev eth0 nud permanent; ");
        }
        commands += &match link.bytes_per_second {
            Some(rate) => format!("tc qdisc replace dev eth0 root tbf rate {rate}bps burst 64kb latency 2s"),
            None => "tc qdisc delete dev eth0 root 2>/dev/null || :".into(),
        };
        shell(&commands, Some(self.namespace.as_fd()))
    }

    fn replace_second_address(&self, old: Option<IpAddr>, new: IpAddr) -> anyhow::Result<()> {
        let removal = old.map(|old| format!("ip addr del {old}/24 dev eth0; ")).unwrap_or_default();
        shell(&format!("{removal}ip addr add {new}/24 dev eth0"), Some(self.namespace.as_fd()))
    }
}

fn own_namespace() -> io::Result<File> {
    File::open("/proc/thread-self/ns/net")
}

/// Moves the calling thread into a new network namespace.
fn unshare_network() -> io::Result<()> {
    // SAFETY: only the thread's view of the network changes, not its descriptors.
    Ok(unsafe { unshare_unsafe(UnshareFlags::NEWNET) }?)
}

/// Runs shell commands in `namespace`, or in the caller's if it is `None`.
fn shell(commands: &str, namespace: Option<BorrowedFd<'_>>) -> anyhow::Result<()> {
    let run = || -> anyhow::Result<()> {
        let output = Command::new("sh").args(["-ec", commands]).output().context("running sh")?;
        ensure!(output.status.success(), "{commands}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    };
    let Some(namespace) = namespace else { return run() };
    // Entering a network namespace moves the calling thread into it. Run the commands on a temporary thread, so that
    // the caller stays in its own namespace.
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            enter(namespace)?;
            run()
        });
        thread.join().unwrap_or_else(|_| Err(anyhow::anyhow!("a thread panicked")))
    })
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;
    use std::time::Duration;

    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn a_cut_link_drops_packets_until_it_is_restored() {
        let folder = tempfile::tempdir().unwrap();
        let hosts = Namespaces.hosts(folder.path(), &[1, 2]).unwrap();
        let reach = || TcpStream::connect_timeout(&(address(1), 1).into(), Duration::from_secs(1));
        // A refused connection shows that the host is reachable.
        assert_eq!(reach().unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        hosts[0].link(&Link { cut_from: vec![address(RUNNER)], ..Link::default() }).unwrap();
        assert_eq!(reach().unwrap_err().kind(), io::ErrorKind::TimedOut);
        hosts[0].link(&Link { bytes_per_second: Some(1_000_000), ..Link::default() }).unwrap();
        assert_eq!(reach().unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
    }
}
