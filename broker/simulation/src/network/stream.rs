//! A connection of one host. turmoil applies each call to a current host, so this sets that first.

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil_net::shim::tokio::net::{TcpListener, TcpStream};

use super::{Ends, is_listening, with};

pub(crate) struct Stream {
    ends: Ends,
    stream: TcpStream,
}

fn enter(host: IpAddr) {
    with(|network| turmoil_net::set_current(network.hosts[&host]));
}

/// Enters a host when it is dropped, for the sake of what is dropped next.
struct EnterOnDrop(IpAddr);

impl Drop for EnterOnDrop {
    fn drop(&mut self) {
        enter(self.0);
    }
}

pub(super) async fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    enter(address.ip());
    TcpListener::bind(address).await
}

impl Stream {
    pub(crate) async fn connect(host: IpAddr, peer: SocketAddr) -> io::Result<Self> {
        if host == peer.ip() && !is_listening(peer) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let mut connecting = pin!(TcpStream::connect(peer));
        let _entered = EnterOnDrop(host);
        let connected = poll_fn(|context| {
            enter(host);
            connecting.as_mut().poll(context)
        });
        Self::new(connected.await?)
    }

    pub(super) async fn accept(host: IpAddr, listener: &TcpListener) -> io::Result<Self> {
        let accepted = poll_fn(|context| {
            enter(host);
            listener.poll_accept(context)
        });
        Self::new(accepted.await?.0)
    }

    fn new(stream: TcpStream) -> io::Result<Self> {
        let ends = (stream.local_addr()?, stream.peer_addr()?);
        with(|network| network.connections.insert(ends));
        Ok(Self { ends, stream })
    }

    pub(super) fn ends(&self) -> Ends {
        self.ends
    }

    fn entered(&mut self) -> Pin<&mut TcpStream> {
        enter(self.ends.0.ip());
        Pin::new(&mut self.stream)
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        with(|network| network.connections.remove(&self.ends));
        enter(self.ends.0.ip());
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.entered().poll_read(context, bytes)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.entered().poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.entered().poll_shutdown(context)
    }
}
