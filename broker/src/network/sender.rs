//! Writes responses to a connection. Records go from the page cache to the socket.

use std::io::{self, IoSlice};
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::Arc;

use bytes::Bytes;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt::set_tcp_cork;
use storage::{PartitionError, Piece, StoredRecords, Transfer};
use tokio::io::{AsyncWriteExt as _, Interest};
use tokio::net::tcp::WriteHalf;

use super::service::Frame;

/// Why a response was not sent whole: the connection has to be closed.
#[derive(Debug, thiserror::Error)]
pub(super) enum SendError {
    #[error("cannot send: {0}")]
    Io(#[from] io::Error),
    #[error("cannot send records: {0}")]
    Records(#[from] storage::SendError),
    #[error("cannot send records: {0}")]
    Storage(#[from] PartitionError),
}

/// A connection's end that responses are written to.
pub(super) struct Sender<'a> {
    writer: WriteHalf<'a>,
    /// The socket once more, for the threads of log directories; made when it is first needed.
    socket: Option<Arc<OwnedFd>>,
}

impl<'a> Sender<'a> {
    pub(super) fn new(writer: WriteHalf<'a>) -> Self {
        Self { writer, socket: None }
    }

    /// Sends a frame and says how long it was. It leaves in as few packets as it can: each one wakes its
    /// reader.
    pub(super) async fn send(&mut self, frame: Frame) -> Result<usize, SendError> {
        let size_bytes = frame.size_bytes();
        let (parts, tail) = match frame {
            Frame::Whole(bytes) => (Vec::new(), bytes),
            Frame::Spliced { parts, tail } => (parts, tail),
        };
        let (mut pieces, mut in_memory) = (Vec::new(), Vec::with_capacity(2 * parts.len() + 1));
        for (before, records) in parts {
            in_memory.push(before);
            match records {
                StoredRecords::Read(records) => in_memory.extend(records),
                StoredRecords::Slice(slice, log) => {
                    pieces.push(Piece::Memory(std::mem::take(&mut in_memory)));
                    pieces.push(Piece::Stored(slice, log));
                }
            }
        }
        in_memory.push(tail);
        if pieces.is_empty() {
            self.write(&in_memory).await?;
        } else {
            pieces.push(Piece::Memory(in_memory));
            set_tcp_cork(self.writer.as_ref(), true).map_err(io::Error::from)?;
            self.transfer(Transfer::new(pieces)).await?;
            set_tcp_cork(self.writer.as_ref(), false).map_err(io::Error::from)?;
        }
        Ok(size_bytes)
    }

    async fn write(&mut self, pieces: &[Bytes]) -> io::Result<()> {
        let mut slices: Vec<_> =
            pieces.iter().filter(|piece| !piece.is_empty()).map(|piece| IoSlice::new(piece)).collect();
        let mut left = slices.as_mut_slice();
        while !left.is_empty() {
            match self.writer.write_vectored(left).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => IoSlice::advance_slices(&mut left, written),
            }
        }
        Ok(())
    }

    /// Has the threads of the logs' directories send records from the page cache.
    async fn transfer(&mut self, mut transfer: Transfer) -> Result<(), SendError> {
        let socket = self.socket()?;
        while !transfer.is_over() {
            // A reader that is slow is waited for here, not on the threads of the directories.
            self.writer.as_ref().async_io(Interest::WRITABLE, || is_writable(&socket)).await?;
            let sent = transfer.go_on(&socket).await;
            if sent.is_err() {
                // A blocked I/O thread still holds the socket, so closing it would not end the connection.
                let _ = rustix::net::shutdown(&socket, rustix::net::Shutdown::Both);
            }
            sent??;
        }
        Ok(())
    }

    fn socket(&mut self) -> io::Result<Arc<OwnedFd>> {
        if let Some(socket) = &self.socket {
            return Ok(Arc::clone(socket));
        }
        let socket = Arc::new(self.writer.as_ref().as_fd().try_clone_to_owned()?);
        Ok(Arc::clone(self.socket.insert(socket)))
    }
}

/// Asks the system: the runtime only knows of what it has written itself.
fn is_writable(socket: &OwnedFd) -> io::Result<()> {
    let mut sockets = [PollFd::new(socket, PollFlags::OUT)];
    match poll(&mut sockets, Some(&Timespec { tv_sec: 0, tv_nsec: 0 }))? {
        0 => Err(io::ErrorKind::WouldBlock.into()),
        _ => Ok(()),
    }
}
