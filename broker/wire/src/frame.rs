//! Frames: every message on a connection is a 4-byte length and that many bytes.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

/// How many bytes to read while the next frame's length is unknown. The size lets one system call read many small
/// requests, and limits how much of a large request must later be copied into its own buffer.
const HEAD_BYTES: usize = 4 * 1024;

/// The maximum size of one socket read. The server checks its memory limit between reads, so this bounds how far a
/// large frame can overshoot that limit.
const READ_BYTES_MAX: usize = 1 << 20;

/// The process-wide limit on memory preallocated for partly received frames, so that a few large length prefixes
/// cannot exhaust `RLIMIT_AS`. Above the limit, buffers grow as data arrives, at the cost of copying.
static PREALLOCATED_BYTES_MAX: AtomicUsize = AtomicUsize::new(64 << 20);
static PREALLOCATED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Lowers the process's limit on memory that is allocated for frames before their bytes arrive. That memory is usually
/// resident, because the allocator reuses it.
pub fn limit_preallocation(bytes: usize) {
    PREALLOCATED_BYTES_MAX.fetch_min(bytes, Ordering::Relaxed);
}

/// One frame's reservation in [`PREALLOCATED_BYTES`].
#[derive(Debug)]
struct Preallocation(usize);

impl Preallocation {
    fn new(bytes: usize) -> Option<Self> {
        let bytes_max = PREALLOCATED_BYTES_MAX.load(Ordering::Relaxed);
        let add = |total: usize| total.checked_add(bytes).filter(|total| *total <= bytes_max);
        PREALLOCATED_BYTES.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok().map(|_| Self(bytes))
    }
}

impl Drop for Preallocation {
    fn drop(&mut self) {
        PREALLOCATED_BYTES.fetch_sub(self.0, Ordering::Relaxed);
    }
}

/// Why no frame could be read.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The peer claims a frame that is longer than allowed, or of negative length: close the connection.
    #[error("a frame of {claimed_bytes} bytes was announced, at most {max_bytes} are allowed")]
    Length {
        /// The size that the peer announced.
        claimed_bytes: i32,
        /// The maximum allowed frame size.
        max_bytes: usize,
    },
    /// The connection broke, or ended inside a frame.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Splits a byte stream into frames. A large frame is read directly into its own buffer.
#[derive(Debug)]
pub struct FrameReader<R> {
    stream: R,
    buffer: BytesMut,
    max_bytes: usize,
    preallocation: Option<Preallocation>,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Reads frames of up to `max_bytes` from `stream`.
    pub fn new(stream: R, max_bytes: usize) -> Self {
        Self { stream, buffer: BytesMut::new(), max_bytes, preallocation: None }
    }

    /// The next frame without its length prefix; `None` at a clean end of stream.
    ///
    /// This is not cancel-safe: dropping the future can lose a partly read frame.
    ///
    /// # Errors
    /// See [`FrameError`]. The stream is unusable after any error.
    pub async fn next(&mut self) -> Result<Option<Bytes>, FrameError> {
        let Some(length) = self.length().await? else { return Ok(None) };
        self.body(length).await.map(Some)
    }

    /// Reads the length of the next frame, so that a server can reserve memory before it reads the body.
    ///
    /// # Errors
    /// See [`FrameError`].
    pub async fn length(&mut self) -> Result<Option<usize>, FrameError> {
        if self.buffer.is_empty() && self.fill().await? == 0 {
            return Ok(None);
        }
        self.peek(size_of::<i32>()).await?;

        let claimed_bytes = self.buffer.get_i32();
        match usize::try_from(claimed_bytes) {
            Ok(length) if length <= self.max_bytes => Ok(Some(length)),
            _ => Err(FrameError::Length { claimed_bytes, max_bytes: self.max_bytes }),
        }
    }

    /// Reads the body of the frame whose [`length`](Self::length) was just read.
    ///
    /// # Errors
    /// When the connection breaks or ends first.
    pub async fn body(&mut self, length: usize) -> Result<Bytes, FrameError> {
        let mut frame = self.begin(length);
        while frame.len() < length {
            self.read_more(&mut frame, length).await?;
        }
        Ok(frame.freeze())
    }

    /// Waits for the first `bytes` bytes of the frame whose [`length`](Self::length) was just read, and returns
    /// them without consuming them.
    ///
    /// # Errors
    /// When the connection breaks or ends first.
    pub async fn peek(&mut self, bytes: usize) -> Result<&[u8], FrameError> {
        while self.buffer.len() < bytes {
            if self.fill().await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
        Ok(self.buffer.split_at(bytes).0)
    }

    /// Reads once into the buffer, and returns the number of bytes read.
    ///
    /// The bytes pass through the stack, so that no memory is reserved before they arrive. By then the previous frame
    /// has usually been dropped, and its memory is reused.
    fn fill(&mut self) -> impl Future<Output = io::Result<usize>> {
        poll_fn(move |context| {
            let mut head = [MaybeUninit::uninit(); HEAD_BYTES];
            let mut head = ReadBuf::uninit(&mut head);
            ready!(Pin::new(&mut self.stream).poll_read(context, &mut head))?;
            self.buffer.extend_from_slice(head.filled());
            Poll::Ready(Ok(head.filled().len()))
        })
    }

    /// Returns the buffered start of the frame whose [`length`](Self::length) was just read.
    /// [`read_more`](Self::read_more) reads the rest.
    pub fn begin(&mut self, length: usize) -> BytesMut {
        self.buffer.split_to(length.min(self.buffer.len()))
    }

    /// Reads more of an incomplete frame of `length` bytes.
    ///
    /// # Errors
    /// When the connection breaks or ends first.
    pub async fn read_more(&mut self, frame: &mut BytesMut, length: usize) -> Result<(), FrameError> {
        // Allocate only now, so that a frame takes no memory while it waits for the server's limit.
        if frame.capacity() == frame.len() && frame.len() < length {
            self.grow(frame, length);
        }
        let left_bytes = length.saturating_sub(frame.len()).min(READ_BYTES_MAX);
        if (&mut self.stream).take(left_bytes as u64).read_buf(frame).await? == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        if frame.len() >= length {
            self.preallocation = None;
        }
        Ok(())
    }

    fn grow(&mut self, frame: &mut BytesMut, length: usize) {
        self.preallocation = Preallocation::new(length);
        let capacity =
            if self.preallocation.is_some() { length } else { length.min(2 * frame.len().max(HEAD_BYTES)) };
        if frame.len() < 2 * HEAD_BYTES {
            let head = std::mem::replace(frame, BytesMut::with_capacity(capacity));
            frame.extend_from_slice(&head);
        } else {
            // The frame has its own buffer by now, which can often grow in place.
            frame.reserve(capacity - frame.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn a_frame_takes_no_memory_before_it_is_read() {
        for length in [HEAD_BYTES + 1, 900_000, 65 << 20] {
            let sent = [&(length as i32).to_be_bytes()[..], &b"abc".repeat(length / 3 + 1)].concat();
            let mut frames = FrameReader::new(&sent[..], length);
            assert_eq!(frames.length().await.unwrap(), Some(length));
            let mut frame = frames.begin(length);
            assert!(frame.capacity() <= HEAD_BYTES, "{}", frame.capacity());
            while frame.len() < length {
                frames.read_more(&mut frame, length).await.unwrap();
            }
            assert!(frame == sent[4..4 + length]);
        }
    }

    #[tokio::test]
    async fn a_frame_reuses_the_memory_of_one_that_was_dropped_during_the_wait() {
        let (mut peer, socket) = tokio::io::duplex(HEAD_BYTES);
        let mut frames = FrameReader::new(socket, HEAD_BYTES);
        peer.write_all(b"\0\0\0\x05first").await.unwrap();
        let first = frames.next().await.unwrap().unwrap();
        let address = first.as_ptr();

        assert!(pin!(frames.length()).poll(&mut Context::from_waker(Waker::noop())).is_pending());
        drop(first);
        peer.write_all(b"\0\0\0\x05later").await.unwrap();
        let later = frames.next().await.unwrap().unwrap();
        assert_eq!((&later[..], later.as_ptr()), (&b"later"[..], address));
    }
}
