//! The buffers of non-blocking TCP sockets. `network::sockets` moves their bytes.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::ops::{Index, IndexMut};
use std::task::Waker;

use bytes::{Buf as _, BytesMut};

use super::{Errno, Kernel, MachineId, Object, Result, threads};

pub(crate) type SocketId = usize;

const OUTPUT_BYTES_MAX: usize = 256 << 10;

#[derive(Default)]
pub(crate) struct Socket {
    pub(crate) machine: MachineId,
    pub(crate) local: Option<SocketAddr>,
    pub(crate) peer: Option<SocketAddr>,
    pub(crate) is_connected: bool,
    pub(crate) input: BytesMut,
    pub(crate) output: BytesMut,
    pub(crate) has_input_ended: bool,
    pub(crate) has_output_ended: bool,
    pub(crate) is_closed: bool,
    pub(crate) error: Option<Errno>,
    /// The connections that a listener has not accepted yet.
    pub(crate) backlog: VecDeque<SocketId>,
    /// The task that moves its bytes.
    pub(crate) carrier: Option<Waker>,
}

#[derive(Default)]
pub(crate) struct Sockets {
    all: Vec<Socket>,
    pub(crate) listeners: BTreeMap<SocketAddr, SocketId>,
    /// The sockets that have begun to connect, and the task that takes them.
    pub(crate) connecting: Vec<SocketId>,
    pub(crate) dialer: Option<Waker>,
}

impl Sockets {
    pub(crate) fn add(&mut self, socket: Socket) -> SocketId {
        self.all.push(socket);
        self.all.len() - 1
    }
}

impl Index<SocketId> for Sockets {
    type Output = Socket;

    fn index(&self, socket: SocketId) -> &Socket {
        &self.all[socket]
    }
}

impl IndexMut<SocketId> for Sockets {
    fn index_mut(&mut self, socket: SocketId) -> &mut Socket {
        &mut self.all[socket]
    }
}

impl Socket {
    pub(crate) fn has_room(&self) -> bool {
        self.output.len() < OUTPUT_BYTES_MAX
    }

    pub(super) fn readiness(&self) -> i32 {
        if self.error.is_some() {
            return libc::EPOLLIN | libc::EPOLLOUT | libc::EPOLLERR | libc::EPOLLHUP | libc::EPOLLRDHUP;
        }
        let mut events = 0;
        if !self.input.is_empty() || !self.backlog.is_empty() {
            events |= libc::EPOLLIN;
        }
        if self.has_input_ended {
            events |= libc::EPOLLIN | libc::EPOLLRDHUP;
        }
        if self.is_connected && self.has_room() {
            events |= libc::EPOLLOUT;
        }
        events
    }
}

impl Kernel {
    pub(crate) fn open_socket(&mut self) -> Result<i32> {
        let socket = self.sockets.add(Socket { machine: threads::caller().machine, ..Socket::default() });
        self.install(Object::Socket(socket))
    }

    pub(crate) fn socket(&self, descriptor: i32) -> Result<SocketId> {
        match self.object(descriptor)? {
            Object::Socket(socket) => Ok(socket),
            _ => Err(libc::ENOTSOCK),
        }
    }

    pub(crate) fn listen(&mut self, socket: SocketId) -> Result<()> {
        let address = self.sockets[socket].local.ok_or(libc::EINVAL)?;
        if self.sockets.listeners.contains_key(&address) {
            return Err(libc::EADDRINUSE);
        }
        self.sockets.listeners.insert(address, socket);
        Ok(())
    }

    pub(crate) fn accept(&mut self, listener: SocketId) -> Result<(i32, Option<SocketAddr>)> {
        let socket = *self.sockets[listener].backlog.front().ok_or(libc::EAGAIN)?;
        let descriptor = self.install(Object::Socket(socket))?;
        self.sockets[listener].backlog.pop_front();
        Ok((descriptor, self.sockets[socket].peer))
    }

    pub(crate) fn connect(&mut self, socket: SocketId, peer: SocketAddr) {
        self.sockets[socket].peer = Some(peer);
        self.sockets.connecting.push(socket);
        self.wakers.extend(self.sockets.dialer.take());
    }

    pub(crate) fn receive(&mut self, socket: SocketId, bytes: &mut [u8]) -> Result<usize> {
        let socket = &mut self.sockets[socket];
        if let Some(error) = socket.error {
            return Err(error);
        }
        if socket.input.is_empty() && !socket.has_input_ended {
            return Err(libc::EAGAIN);
        }
        let count = bytes.len().min(socket.input.len());
        socket.input.copy_to_slice(&mut bytes[..count]);
        Ok(count)
    }

    pub(crate) fn send(&mut self, socket: SocketId, pieces: &[&[u8]]) -> Result<usize> {
        let socket = &mut self.sockets[socket];
        if socket.error.is_some() || socket.has_output_ended {
            return Err(libc::EPIPE);
        }
        if !socket.has_room() {
            return Err(libc::EAGAIN);
        }
        let before = socket.output.len();
        for piece in pieces {
            socket
                .output
                .extend_from_slice(&piece[..piece.len().min(OUTPUT_BYTES_MAX - socket.output.len())]);
        }
        self.wakers.extend(socket.carrier.take());
        Ok(socket.output.len() - before)
    }

    pub(crate) fn shut_down(&mut self, id: SocketId, ends_input: bool) {
        let socket = &mut self.sockets[id];
        socket.has_output_ended = true;
        socket.has_input_ended |= ends_input;
        self.wakers.extend(socket.carrier.take());
        self.notify(Object::Socket(id));
    }

    pub(crate) fn close_socket(&mut self, id: SocketId) {
        self.sockets.listeners.retain(|_, listener| *listener != id);
        let socket = &mut self.sockets[id];
        socket.is_closed = true;
        socket.input = BytesMut::new();
        self.wakers.extend(socket.carrier.take());
        for unaccepted in std::mem::take(&mut socket.backlog) {
            self.close_socket(unaccepted);
        }
    }
}
