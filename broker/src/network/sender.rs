//! Writes responses to a connection. Without TLS, records go from the page cache to the socket.

use std::io::{self, IoSlice};
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::Arc;

use bytes::Bytes;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt::set_tcp_cork;
use smallvec::SmallVec;
use storage::{PartitionError, Piece, StoredRecords, Transfer};
use tokio::io::{AsyncWrite, AsyncWriteExt as _, Interest};
use tokio::net::TcpStream;

use super::admission::Admission;
use super::descriptors::{self, Priority};
use super::read_memory::ReadMemory;
use super::service::Frame;
use super::transport::Writer;

/// The chunk size for reading records to send through memory. A connection holds two chunks in memory at a time.
const COPY_BYTES: usize = 256 << 10;
/// The chunk size when no memory can be reserved, which is one TLS record.
const COPY_BYTES_MIN: usize = 16 << 10;

/// Responses that are sent together.
pub(super) type Frames = SmallVec<Frame, 1>;

/// The reason why a response was not completely sent. The connection must be closed.
#[derive(Debug, thiserror::Error)]
pub(super) enum SendError {
    #[error("cannot send: {0}")]
    Io(#[from] io::Error),
    #[error("cannot send records: {0}")]
    Records(#[from] storage::SendError),
    #[error("cannot send records: {0}")]
    Storage(#[from] PartitionError),
}

/// The write half of a connection.
pub(super) struct Sender {
    writer: Writer,
    buffers: ReadMemory,
    /// A duplicate of the socket for the log directories' I/O threads, kept between responses while descriptors are
    /// plentiful.
    socket: Option<Arc<OwnedFd>>,
}

impl Sender {
    pub(super) fn new(writer: Writer, admission: &Arc<Admission>) -> Self {
        Self { writer, buffers: ReadMemory::for_buffers(admission), socket: None }
    }

    /// Sends and drains `frames`. It uses as few packets as possible, because each packet wakes the receiving client.
    pub(super) async fn send(&mut self, frames: &mut Frames) -> Result<(), SendError> {
        if let (Writer::Plaintext(writer), [Frame::Whole(bytes)]) = (&mut self.writer, frames.as_slice()) {
            writer.write_all(bytes).await?;
            frames.clear();
            return Ok(());
        }
        // Box this future, because it is large and most responses do not need it.
        let sent = Box::pin(self.send_pieces(frames)).await;
        self.buffers.clear();
        sent
    }

    async fn send_pieces(&mut self, frames: &mut Frames) -> Result<(), SendError> {
        let mut pieces = Vec::new();
        let mut in_memory = Vec::new();
        for frame in frames.drain(..) {
            let (parts, tail) = match frame {
                Frame::Whole(bytes) => (Vec::new(), bytes),
                Frame::Spliced { parts, tail } => (parts, tail),
            };
            in_memory.reserve(2 * parts.len() + 1);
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
        }

        match &mut self.writer {
            Writer::Plaintext(writer) if pieces.is_empty() => write(writer, &in_memory).await?,
            Writer::Plaintext(writer) => {
                pieces.push(Piece::Memory(in_memory));
                let Some(socket) = self.socket.take().or_else(|| duplicate(writer.as_ref())) else {
                    return copy(writer, pieces, &self.buffers).await;
                };
                let stream: &TcpStream = writer.as_ref();
                set_tcp_cork(stream, true).map_err(io::Error::from)?;
                transfer(stream, &socket, Transfer::new(pieces)).await?;
                set_tcp_cork(stream, false).map_err(io::Error::from)?;
                self.socket =
                    Some(socket).filter(|socket| descriptors::may_keep(socket, Priority::Duplicate));
            }
            Writer::Tls(writer) => {
                pieces.push(Piece::Memory(in_memory));
                copy(writer, pieces, &self.buffers).await?;
            }
        }
        Ok(())
    }

    /// Closes the write half. With TLS, it first sends `close_notify` if that is possible without blocking, so that
    /// the client sees a clean shutdown.
    pub(super) fn close(self) {
        if let Writer::Tls(mut writer) = self.writer {
            let _ = futures::FutureExt::now_or_never(writer.shutdown());
        }
    }
}

async fn write(writer: &mut (impl AsyncWrite + Unpin), pieces: &[Bytes]) -> io::Result<()> {
    let mut slices: Vec<_> =
        pieces.iter().filter(|piece| !piece.is_empty()).map(|piece| IoSlice::new(piece)).collect();
    let mut left = slices.as_mut_slice();
    while !left.is_empty() {
        match writer.write_vectored(left).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => IoSlice::advance_slices(&mut left, written),
        }
    }
    Ok(())
}

/// A second descriptor of the socket, unless it would be one that is kept for segments or connections.
fn duplicate(stream: &TcpStream) -> Option<Arc<OwnedFd>> {
    let socket = stream.as_fd().try_clone_to_owned().ok()?;
    descriptors::may_keep(&socket, Priority::Transfer).then(|| Arc::new(socket))
}

/// Writes a response through memory, for TLS or for lack of descriptors. Records are read in chunks, each while the
/// previous chunk is being sent.
async fn copy(
    writer: &mut (impl AsyncWrite + Unpin),
    pieces: Vec<Piece>,
    buffers: &ReadMemory,
) -> Result<(), SendError> {
    let mut unsent = Vec::new();
    let mut reserved_bytes = 0;
    for piece in pieces {
        match piece {
            Piece::Memory(bytes) => unsent.extend(bytes),
            Piece::Stored(slice, log) => {
                let mut skipped_bytes = 0;
                while skipped_bytes < slice.size_bytes() {
                    reserved_bytes += buffers.reserve(2 * COPY_BYTES - reserved_bytes);
                    let chunk_bytes = (reserved_bytes / 2).max(COPY_BYTES_MIN);
                    let read = log.read_part(&slice, skipped_bytes, chunk_bytes);
                    skipped_bytes += chunk_bytes;
                    let (part, written) = futures::future::join(read, write(writer, &unsent)).await;
                    written?;
                    unsent = vec![part??];
                }
            }
        }
    }
    write(writer, &unsent).await?;
    Ok(writer.flush().await?)
}

/// Sends records from the page cache, on the I/O threads of their log directories.
async fn transfer(
    stream: &TcpStream,
    socket: &Arc<OwnedFd>,
    mut transfer: Transfer,
) -> Result<(), SendError> {
    while !transfer.is_over() {
        // Wait in this async task until the socket is writable, before handing the transfer to a log directory's I/O
        // thread, so that a slow client does not tie up that thread.
        stream.async_io(Interest::WRITABLE, || is_writable(socket)).await?;
        let sent = transfer.go_on(socket).await;
        if sent.is_err() {
            // The transfer failed, but an I/O thread that is stuck on the disk may still hold a duplicate of the
            // socket. Closing this descriptor would then leave the connection open, so shut the socket down.
            let _ = rustix::net::shutdown(socket, rustix::net::Shutdown::Both);
        }
        sent??;
    }
    Ok(())
}

/// Returns `WouldBlock` unless the socket is writable. It calls `poll` directly, because Tokio's cached readiness
/// does not reflect writes from the I/O threads.
fn is_writable(socket: &OwnedFd) -> io::Result<()> {
    let mut sockets = [PollFd::new(socket, PollFlags::OUT)];
    match poll(&mut sockets, Some(&Timespec { tv_sec: 0, tv_nsec: 0 }))? {
        0 => Err(io::ErrorKind::WouldBlock.into()),
        _ => Ok(()),
    }
}
