//! One connection to a broker.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::Context as _;
use rustix::net::{AddressFamily, SocketFlags, SocketType};

/// The timeout for a response that the broker does not delay on purpose. It allows for a busy machine.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

const MAX_FRAME_BYTES: usize = 64 << 20;

pub(super) enum Received {
    Frame(Vec<u8>),
    Nothing,
    Closed,
}

pub(super) struct Connection(TcpStream);

impl Connection {
    pub(super) fn open(address: SocketAddr) -> anyhow::Result<Self> {
        Self::open_from(None, address)
    }

    pub(super) fn open_from(source: Option<Ipv4Addr>, address: SocketAddr) -> anyhow::Result<Self> {
        let stream = source.map_or_else(|| TcpStream::connect(address), |source| connect(source, address));
        let stream = stream.with_context(|| format!("connecting to {address}"))?;
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
        Ok(Self(stream))
    }

    /// Sends a frame. Write errors are ignored, because `receive` reports a closed connection.
    pub(super) fn send(&mut self, frame: &[u8]) {
        let _ = self.0.write_all(&[&(frame.len() as u32).to_be_bytes(), frame].concat());
    }

    /// Reads a response frame, waiting up to `timeout` for its first byte.
    pub(super) fn receive(&mut self, timeout: Duration) -> Received {
        let started = self.0.set_read_timeout(Some(timeout)).and_then(|()| self.0.peek(&mut [0]));
        match started {
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                Received::Nothing
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => self.receive(timeout),
            _ => self.read_frame().map_or(Received::Closed, Received::Frame),
        }
    }

    fn read_frame(&mut self) -> io::Result<Vec<u8>> {
        self.0.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let mut frame = vec![0; (u32::from_be_bytes(length) as usize).min(MAX_FRAME_BYTES)];
        self.0.read_exact(&mut frame)?;
        Ok(frame)
    }
}

fn connect(source: Ipv4Addr, address: SocketAddr) -> io::Result<TcpStream> {
    let socket =
        rustix::net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    rustix::net::bind(&socket, &SocketAddr::from((source, 0)))?;
    rustix::net::connect(&socket, &address)?;
    Ok(socket.into())
}
