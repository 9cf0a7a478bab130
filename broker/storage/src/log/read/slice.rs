//! A range of batches in a segment file, which is sent to a socket or read into memory.

use std::os::fd::AsFd;
use std::sync::Arc;

use bytes::Bytes;
use rustix::io::Errno;
use wire::batch::Batches;
use wire::ids::Offset;

use super::segment_view::SegmentView;
use super::verified_reads::Read;
use crate::FileError;
use crate::log::io::{DiskFile, unreadable};
use crate::log::segment::Segment;
use crate::log::segment::descriptors::Awaited;

/// The location of consecutive batches in a segment file.
#[derive(Clone, Debug, Default)]
pub struct Slice {
    pub(in crate::log) segment: Option<Arc<Segment>>,
    pub(in crate::log) _awaited: Option<Awaited>,
    /// The segment's truncation count when this slice was created.
    pub(in crate::log) cuts: u64,
    /// The number of external replacements of the segment file that had been detected when this slice was created.
    pub(in crate::log) replacements: u64,
    pub(in crate::log) position: u64,
    pub(in crate::log) size_bytes: usize,
    /// An exclusive upper bound on the offsets of the slice's transactional batches, or `None` if it has no
    /// transactional batch.
    pub(crate) transactional_end: Option<Offset>,
    /// The offset after the last batch, or `None` if the read did not determine it, as when the slice was cut off at
    /// a byte limit.
    pub(in crate::log) next_offset: Option<Offset>,
    /// The CRC-verified read that produced this slice, if other readers can reuse it, and the reader's upper
    /// offset limit.
    pub(in crate::log) shared: Option<(Arc<Read>, Offset)>,
}

/// The reason why a slice was not sent completely. The connection must be closed, as the peer expects the rest.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The socket failed.
    #[error("cannot send: {0}")]
    Socket(std::io::Error),
    /// The records were truncated before they were sent.
    #[error("the log was truncated meanwhile")]
    Truncated,
}

impl Slice {
    /// Creates an empty slice of a segment, and notes how often its file has been replaced externally, so that a
    /// later replacement invalidates the slice. The file must already be open, because that count is updated only
    /// when the file is opened.
    pub(super) fn of(view: &SegmentView) -> Self {
        let replacements = view.segment.log.replacements();
        Self {
            segment: Some(view.segment.clone()),
            _awaited: Some(view.segment.log.await_read()),
            cuts: view.cuts,
            replacements,
            ..Self::default()
        }
    }

    /// Runs `read` unless the segment was truncated or its file replaced since the batches were found.
    fn unless_changed<T>(&self, segment: &Segment, read: impl FnOnce() -> T) -> Option<T> {
        if segment.log.replacements() != self.replacements {
            return None;
        }
        segment.unless_cut(self.cuts, read)
    }

    /// The size. The last batch may be incomplete, as the Fetch protocol allows.
    #[must_use]
    pub const fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Gives the caller the job of prefetching the batches after this slice, and returns the arguments to pass to
    /// [`read`](super::LogReader::read). Returns `None` if no prefetch is needed, or another caller already has the
    /// job.
    pub(crate) fn claim_read_ahead(&self) -> Option<(Offset, usize, Offset)> {
        let (read, upto) = self.shared.as_ref()?;
        Some((read.claim_read_ahead()?, read.max_bytes, *upto))
    }

    /// Returns true if the batches may be [sent](Self::send) directly from their file with `sendfile`. Otherwise the
    /// caller must read them into memory.
    pub(crate) fn begin_sending(&self) -> bool {
        self.segment.as_ref().is_some_and(|segment| segment.sending.begin())
    }

    /// Sends the slice to `socket`, skipping the `sent` bytes that were already sent, until the socket would block.
    /// Returns the number of bytes sent by this call.
    ///
    /// # Errors
    /// The outer error means that the file could not be read. The inner error means that the socket failed or the log
    /// was truncated.
    pub fn send(&self, socket: impl AsFd, sent: usize) -> Result<Result<usize, SendError>, FileError> {
        let Some(segment) = &self.segment else { return Ok(Ok(0)) };
        let Some(file) = file_unless_gone(segment)? else { return Ok(Err(SendError::Truncated)) };
        let sent = self.unless_changed(segment, || self.send_from(&file, socket, sent));
        sent.unwrap_or(Ok(Err(SendError::Truncated)))
    }

    /// Reads up to `max_bytes` after the first `skipped_bytes`, regardless of batch boundaries.
    pub(crate) fn read_part(
        &self,
        skipped_bytes: usize,
        max_bytes: usize,
    ) -> Result<Result<Bytes, SendError>, FileError> {
        let Some(segment) = &self.segment else { return Ok(Err(SendError::Truncated)) };
        let Some(file) = file_unless_gone(segment)? else { return Ok(Err(SendError::Truncated)) };
        let length = max_bytes.min(self.size_bytes.saturating_sub(skipped_bytes));
        let read =
            self.unless_changed(segment, || file.read_at(self.position + skipped_bytes as u64, length));
        Ok(read
            .transpose()?
            .filter(|bytes| bytes.len() == length)
            .map(Bytes::from)
            .ok_or(SendError::Truncated))
    }

    fn send_from(
        &self,
        file: &DiskFile,
        socket: impl AsFd,
        sent: usize,
    ) -> Result<Result<usize, SendError>, FileError> {
        let mut at = self.position + sent as u64;
        let end = self.position + self.size_bytes as u64;
        file.before_read(at..end);
        while at < end {
            let left_bytes = (end - at) as usize;
            match rustix::fs::sendfile(&socket, file, Some(&mut at), left_bytes) {
                Ok(0) => return Ok(Err(SendError::Truncated)),
                Ok(_) | Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => break,
                // If this call sent some bytes before the error, return their count instead of failing, or the caller
                // would send them again. If the error persists, the next call reports it.
                Err(_) if at > self.position + sent as u64 => break,
                Err(errno) if errno == Errno::STALE || unreadable::ERRORS.contains(&errno) => {
                    return Err(file.read_error("send from", errno));
                }
                Err(errno) => return Ok(Err(SendError::Socket(errno.into()))),
            }
        }
        Ok(Ok((at - self.position) as usize - sent))
    }

    /// Reads the slice into memory, omitting an incomplete last batch. The result is empty if the log has been
    /// truncated since the slice was created.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn read(&self) -> Result<Bytes, FileError> {
        let Some(segment) = &self.segment else { return Ok(Bytes::new()) };
        let file = segment.log.get()?;
        let read = self.unless_changed(segment, || file.read_at(self.position, self.size_bytes));
        let bytes = Bytes::from(read.transpose()?.unwrap_or_default());
        let mut batches = Batches::new(bytes.clone());
        batches.by_ref().for_each(drop);
        Ok(bytes.slice(..bytes.len() - batches.rest().len()))
    }
}

/// The segment's file, or `None` if it has left the log and was closed.
fn file_unless_gone(segment: &Segment) -> Result<Option<Arc<DiskFile>>, FileError> {
    match segment.log.get() {
        Err(_) if segment.log.is_removed() => Ok(None),
        file => file.map(Some),
    }
}
