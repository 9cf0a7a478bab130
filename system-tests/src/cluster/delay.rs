//! Latency between controllers.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;

use super::Node;
use super::properties::{CONTROLLER_PORT, move_behind_proxy};
use crate::cluster::backend::Skip;
use crate::proxy::Proxy;
use crate::proxy::delay::Delay;

/// A proxy that adds latency. It stops when dropped.
#[derive(Debug)]
pub(crate) struct DelayProxy {
    _proxy: Proxy,
}

impl DelayProxy {
    /// Starts a proxy on a stopped node's controller address, and moves the node's listener behind the proxy.
    pub(crate) fn before_controller(node: &mut Node, round_trip: Duration) -> anyhow::Result<Self> {
        let client = node.address;
        if !client.ip().is_loopback() {
            return Err(Skip("latency can be added only on the loopback backend").into());
        }
        let front = SocketAddr::new(client.ip(), CONTROLLER_PORT);
        let back = move_behind_proxy(&mut node.settings, front).context("the node is no controller")?;
        node.write_properties()?;
        let proxy = Proxy::new()?;
        proxy.listen(front, back, Delay { round_trip })?;
        Ok(Self { _proxy: proxy })
    }
}
