//! The blocking socket under a [`Connection`](super::Connection).

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use rustls::ClientConfig;

const PLAINTEXT_READ_BYTES: usize = 8 << 10;
/// Unbuffered, rustls reads 4 KiB at a time, which makes the client the bottleneck of a benchmark.
const TLS_READ_BYTES: usize = 128 << 10;

/// A broker's listener, and how to connect to it.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    pub(crate) address: SocketAddr,
    pub(crate) tls: Option<Arc<ClientConfig>>,
    /// The local address to connect from. With `None`, the kernel chooses it.
    pub(crate) source: Option<Ipv4Addr>,
}

impl From<SocketAddr> for Endpoint {
    fn from(address: SocketAddr) -> Self {
        Self { address, tls: None, source: None }
    }
}

/// A socket whose reads are buffered, so that a small response takes one system call.
#[derive(Debug)]
pub(super) struct Socket(pub(super) BufReader<TcpStream>);

impl Socket {
    pub(super) fn connect(broker: &Endpoint, timeout: Duration) -> io::Result<Self> {
        let stream = match broker.source {
            None => TcpStream::connect_timeout(&broker.address, timeout)?,
            Some(source) => {
                let socket = rustix::net::socket_with(
                    AddressFamily::INET,
                    SocketType::STREAM,
                    SocketFlags::CLOEXEC,
                    None,
                )?;
                rustix::net::bind(&socket, &SocketAddr::from((source, 0)))?;
                // On Linux, the send timeout also limits connect(2).
                set_socket_timeout(&socket, Timeout::Send, Some(timeout))?;
                rustix::net::connect(&socket, &broker.address)?;
                socket.into()
            }
        };
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        let capacity = if broker.tls.is_some() { TLS_READ_BYTES } else { PLAINTEXT_READ_BYTES };
        Ok(Self(BufReader::with_capacity(capacity, stream)))
    }

    /// Waits up to `timeout` for a byte or for the end of the connection, and returns whether neither came.
    pub(super) fn is_silent_for(&mut self, timeout: Duration) -> io::Result<bool> {
        let usual = self.0.get_ref().read_timeout()?;
        // A timeout of zero is invalid.
        self.0.get_ref().set_read_timeout(Some(timeout.max(Duration::from_micros(1))))?;
        let is_silent = loop {
            match self.0.fill_buf().map_err(|error| error.kind()) {
                Err(ErrorKind::Interrupted) => {}
                result => break matches!(result, Err(ErrorKind::WouldBlock | ErrorKind::TimedOut)),
            }
        };
        self.0.get_ref().set_read_timeout(usual)?;
        Ok(is_silent)
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.get_mut().write(bytes)
    }

    fn write_vectored(&mut self, pieces: &[io::IoSlice<'_>]) -> io::Result<usize> {
        self.0.get_mut().write_vectored(pieces)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
