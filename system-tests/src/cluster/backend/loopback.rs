//! Nodes as processes on this machine's loopback network.

use std::io;
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;

use super::local::{LocalHost, Network};
use super::{Backend, Host};

/// The port that a cluster binds to reserve its loopback subnet, so that no other cluster uses the same one. Nothing
/// is served on it.
const CLAIM_PORT: u16 = 29_009;

/// Runs nodes as local processes, each with its own loopback address. Needs no privileges, but cannot
/// partition the network.
#[derive(Clone, Copy, Debug, Default)]
pub struct Loopback;

impl Backend for Loopback {
    fn hosts(&self, folder: &Path, nodes: &[u8]) -> anyhow::Result<Vec<Arc<dyn Host>>> {
        let network = Arc::new(Claim::new().context("claiming loopback addresses")?);
        let host = |node: &u8| -> Arc<dyn Host> {
            let home = folder.join(format!("node-{node}"));
            Arc::new(LocalHost::new(home, network.node(*node), Arc::clone(&network)))
        };
        Ok(nodes.iter().map(host).collect())
    }
}

/// A loopback subnet, `127.x.y.0/24`, reserved for one cluster. Every node gets its own address and fixed
/// ports, which avoids the race between choosing a free port and binding it.
#[derive(Debug)]
struct Claim {
    second: u8,
    third: u8,
    _claim: TcpListener,
}

impl Claim {
    /// Reserves a random loopback subnet that no other test cluster is using.
    fn new() -> io::Result<Self> {
        let mut last = None;
        for _ in 0..100 {
            let second = rand::random_range(1..=254);
            let third = rand::random_range(0..=254);
            match TcpListener::bind((Ipv4Addr::new(127, second, third, 254), CLAIM_PORT)) {
                Ok(claim) => return Ok(Self { second, third, _claim: claim }),
                Err(error) => last = Some(error),
            }
        }
        Err(last.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into()))
    }

    fn node(&self, id: u8) -> IpAddr {
        Ipv4Addr::new(127, self.second, self.third, id).into()
    }
}

impl Network for Arc<Claim> {}
