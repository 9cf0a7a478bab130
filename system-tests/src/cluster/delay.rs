//! A TCP proxy that adds latency. Unlike netem, it needs neither root nor a kernel module.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;

use super::Node;
use super::properties::{CONTROLLER_PORT, move_behind_proxy};
use crate::cluster::backend::Skip;

const CHUNK_BYTES: usize = 64 << 10;
const CHUNKS_IN_FLIGHT: usize = 256;

/// A running proxy. It stops accepting connections when dropped.
#[derive(Debug)]
pub(crate) struct DelayProxy(TcpListener);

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
        let listener = TcpListener::bind(front).with_context(|| format!("listening at {front}"))?;
        let proxy = Self(listener.try_clone()?);
        thread::spawn(move || {
            for inbound in listener.incoming().map_while(Result::ok) {
                // Ignore the error: if the node is down, the peer just sees its connection close.
                let _ = connect(inbound, back, round_trip / 2);
            }
        });
        Ok(proxy)
    }
}

impl Drop for DelayProxy {
    fn drop(&mut self) {
        // Shut down the listener, so that the proxy thread's blocked accept(2) fails and the thread exits.
        let _ = rustix::net::shutdown(&self.0, rustix::net::Shutdown::Both);
    }
}

fn connect(inbound: TcpStream, target: SocketAddr, delay: Duration) -> io::Result<()> {
    let outbound = TcpStream::connect(target)?;
    forward(inbound.try_clone()?, outbound.try_clone()?, delay)?;
    forward(outbound, inbound, delay)
}

/// Forwards bytes from `from` to `to` after `delay`. Reading continues while earlier chunks wait, so that delays
/// do not add up.
fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, receiver) = mpsc::sync_channel(CHUNKS_IN_FLIGHT);
    thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let chunk = buffer.get(..length).unwrap_or_default().to_vec();
            if sender.send((Instant::now() + delay, chunk)).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        let _ = receiver.into_iter().try_for_each(|(due, chunk)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&chunk)
        });
        let _ = to.shutdown(Shutdown::Both);
    });
    Ok(())
}
