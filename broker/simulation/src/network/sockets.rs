//! Moves bytes between the sockets of simulated processes and the network.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Buf as _;
use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};

use super::stream::{self, Stream};
use crate::os::socket::{Socket, SocketId};
use crate::os::{self, MachineId, Object};

/// Passes the connections to `address` on to whichever process of `machine` listens there.
pub(crate) async fn serve_port(machine: MachineId, address: SocketAddr) {
    let listener = stream::listen(address).await.expect("each port is served once");
    loop {
        let stream = Stream::accept(address.ip(), &listener).await.expect("accepting does not fail");
        let (local, peer) = stream.ends();
        let accepted = os::with(|kernel| {
            let listener = *kernel.sockets.listeners.get(&address)?;
            let socket = Socket {
                machine,
                local: Some(local),
                peer: Some(peer),
                is_connected: true,
                ..Socket::default()
            };
            let socket = kernel.sockets.add(socket);
            kernel.sockets[listener].backlog.push_back(socket);
            kernel.notify(Object::Socket(listener));
            Some(socket)
        });
        if let Some(socket) = accepted {
            tokio::spawn(carry(socket, stream));
        }
    }
}

/// Makes the connections that processes ask for.
pub(super) async fn dial() {
    poll_fn(|context| {
        let connecting = os::with(|kernel| {
            kernel.sockets.dialer = Some(context.waker().clone());
            std::mem::take(&mut kernel.sockets.connecting)
        });
        for socket in connecting {
            tokio::spawn(connect(socket));
        }
        Poll::Pending
    })
    .await
}

async fn connect(id: SocketId) {
    let (host, peer) =
        os::with(|kernel| (kernel.machines[kernel.sockets[id].machine].address, kernel.sockets[id].peer));
    let closed = poll_fn(|context| {
        os::with(|kernel| {
            kernel.sockets[id].carrier = Some(context.waker().clone());
            if kernel.sockets[id].is_closed { Poll::Ready(()) } else { Poll::Pending }
        })
    });
    let connected = tokio::select! {
        biased;
        () = closed => return,
        connected = Stream::connect(host, peer.expect("a socket connects to a peer")) => connected,
    };
    os::with(|kernel| {
        let socket = &mut kernel.sockets[id];
        match &connected {
            Ok(stream) => (socket.local, socket.is_connected) = (Some(stream.ends().0), true),
            Err(_) => socket.error = Some(libc::ECONNREFUSED),
        }
        kernel.notify(Object::Socket(id));
    });
    if let Ok(stream) = connected {
        carry(id, stream).await;
    }
}

async fn carry(id: SocketId, mut stream: Stream) {
    let mut buffer = vec![0; 16 << 10];
    poll_fn(|context| {
        os::with(|kernel| {
            let socket = &mut kernel.sockets[id];
            socket.carrier = Some(context.waker().clone());
            let before = (socket.input.len(), socket.has_input_ended, socket.has_room());
            if exchange(socket, &mut stream, &mut buffer, context).is_err() {
                socket.error = Some(libc::ECONNRESET);
            }
            let has_ended = socket.error.is_some() || (socket.is_closed && socket.output.is_empty());
            if has_ended || before != (socket.input.len(), socket.has_input_ended, socket.has_room()) {
                kernel.notify(Object::Socket(id));
            }
            if has_ended { Poll::Ready(()) } else { Poll::Pending }
        })
    })
    .await;
}

fn exchange(
    socket: &mut Socket,
    stream: &mut Stream,
    buffer: &mut [u8],
    context: &mut Context<'_>,
) -> io::Result<()> {
    while !socket.output.is_empty()
        && let Poll::Ready(count) = Pin::new(&mut *stream).poll_write(context, &socket.output)?
    {
        socket.output.advance(count);
    }
    if socket.output.is_empty() && socket.has_output_ended {
        let _ = Pin::new(&mut *stream).poll_shutdown(context)?;
    }
    while !socket.has_input_ended && !socket.is_closed {
        let mut received = ReadBuf::new(buffer);
        if Pin::new(&mut *stream).poll_read(context, &mut received)?.is_pending() {
            break;
        }
        socket.has_input_ended = received.filled().is_empty();
        socket.input.extend_from_slice(received.filled());
    }
    Ok(())
}
