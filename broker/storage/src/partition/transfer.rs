//! Sends a response to a socket: file slices from the page cache, interleaved with buffers in memory.

use std::io::IoSlice;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rustix::io::Errno;

use super::{PartitionError, PartitionLog};
use crate::log::{SendError, Slice};
use crate::{DirectoryUnavailable, FileError};

/// One part of a response: either buffers in memory or a range of a segment file.
#[derive(Debug)]
pub enum Piece {
    /// In memory.
    Memory(Vec<Bytes>),
    /// A part of a log's file.
    Stored(Slice, PartitionLog),
}

impl Piece {
    const fn log(&self) -> Option<&PartitionLog> {
        match self {
            Self::Memory(_) => None,
            Self::Stored(_, log) => Some(log),
        }
    }

    fn size_bytes(&self) -> usize {
        match self {
            Self::Memory(bytes) => bytes.iter().map(Bytes::len).sum(),
            Self::Stored(slice, _) => slice.size_bytes(),
        }
    }
}

/// A response that is being sent. Its pieces are written in order, as the socket becomes writable.
#[derive(Clone, Debug)]
pub struct Transfer {
    pieces: Arc<[Piece]>,
    cursor: Cursor,
}

/// The position of a transfer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Cursor {
    /// The number of pieces that were sent completely.
    pieces: usize,
    /// The bytes already sent of the next piece.
    sent_bytes: usize,
}

/// The maximum number of buffers for `writev` (`IOV_MAX`).
const SLICES_MAX: usize = 1024;

/// How long a partly sent response waits for a blocked log directory. It then fails, so that the client reconnects
/// and can fetch from the other directories.
pub(super) const SEND_TIMEOUT: Duration = Duration::from_secs(3);

impl Transfer {
    /// Begins to send `pieces`.
    #[must_use]
    pub fn new(pieces: Vec<Piece>) -> Self {
        Self { pieces: pieces.into(), cursor: Cursor::default() }
    }

    /// Whether everything was sent.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.cursor.pieces == self.pieces.len()
    }

    /// Sends until the socket would block or the next slice is in another directory. Consecutive slices of
    /// one directory are sent in one job, because each job wakes two threads.
    ///
    /// # Errors
    /// The outer error means that a file could not be read. The inner error means that the socket failed or a log was
    /// truncated.
    pub async fn go_on(&mut self, socket: &Arc<OwnedFd>) -> Result<Result<(), SendError>, PartitionError> {
        let rest = self.pieces.get(self.cursor.pieces..).unwrap_or_default();
        let Some(log) = rest.iter().find_map(Piece::log).cloned() else {
            let sent = self.send(socket, |_, _, _| Ok(None));
            return sent.map_err(|error| PartitionError::Read(error.into()));
        };

        let transfer = self.clone();
        let next = log.clone();
        let socket = Arc::clone(socket);
        let sending = log.on_read_thread(move |_| {
            let mut transfer = transfer.clone();
            let directory = Arc::clone(&next.place().directory);
            let mut is_next = true;
            let sent = transfer.send(&socket, |slice, log, sent_bytes| {
                if std::mem::take(&mut is_next) {
                    return slice.send(&socket, sent_bytes).map(Some);
                }
                let place = log.place();
                let is_here = Arc::ptr_eq(&place.directory, &directory);
                // Ignore an error from another log's slice here. The next call starts with that slice and reports
                // the error.
                let send = || place.read(|_| Ok(slice.send(&socket, sent_bytes)?)).ok();
                Ok(is_here.then(send).flatten())
            });
            Ok(sent?.map(|()| transfer.cursor))
        });

        let sent = tokio::select! {
            biased;
            sent = sending => sent?,
            true = log.reads_blocked_for(SEND_TIMEOUT) => {
                return Err(DirectoryUnavailable::stalled(&log.place().directory.path).into());
            }
        };
        Ok(sent.map(|cursor| {
            for piece in self.pieces.get(self.cursor.pieces..cursor.pieces).unwrap_or_default() {
                if let Piece::Stored(slice, log) = piece {
                    log.read_ahead(slice);
                }
            }
            self.cursor = cursor;
        }))
    }

    /// Sends pieces on the current thread. For each file slice it calls `send_stored` with the number of bytes
    /// already sent. That callback returns `None` if the slice must be sent from another thread.
    fn send(
        &mut self,
        socket: &OwnedFd,
        mut send_stored: impl FnMut(
            &Slice,
            &PartitionLog,
            usize,
        ) -> Result<Option<Result<usize, SendError>>, FileError>,
    ) -> Result<Result<(), SendError>, FileError> {
        let before = self.cursor;
        while let Some(piece) = self.pieces.get(self.cursor.pieces) {
            let sent = match piece {
                Piece::Memory(bytes) => Some(write(socket, bytes, self.cursor.sent_bytes)),
                Piece::Stored(slice, log) => match send_stored(slice, log, self.cursor.sent_bytes) {
                    // If this call has already sent some bytes, return success so that the caller records the
                    // progress and does not send them again. The next call retries this slice and reports the error.
                    Err(_) if self.cursor != before => break,
                    sent => sent?,
                },
            };
            match sent {
                None => break,
                Some(Err(error)) => return Ok(Err(error)),
                Some(Ok(sent_bytes)) => self.cursor.sent_bytes += sent_bytes,
            }
            if self.cursor.sent_bytes < piece.size_bytes() {
                break;
            }
            self.cursor = Cursor { pieces: self.cursor.pieces + 1, sent_bytes: 0 };
        }
        Ok(Ok(()))
    }
}

impl PartitionLog {
    /// Checks the CRCs of the batches that follow `sent` in the background, while the consumer is still receiving
    /// `sent`. Its next fetch can then skip the check.
    pub(super) fn read_ahead(&self, sent: &Slice) {
        let Some((from, max_bytes, upto)) = sent.claim_read_ahead() else { return };
        let place = self.place();
        let Some(slot) = place.directory.reads.try_slot() else { return };
        Arc::clone(&place.directory).reads.push(Box::new(move || {
            // Ignore errors: the consumer's next fetch reports them.
            let _ = place.read(|reader| reader.read(from, max_bytes, upto));
            drop(slot);
        }));
    }
}

/// Writes `bytes` after the first `sent` until the socket would block, and returns the number written.
fn write(socket: &OwnedFd, bytes: &[Bytes], sent: usize) -> Result<usize, SendError> {
    let mut slices: Vec<_> = bytes.iter().map(|bytes| IoSlice::new(bytes)).collect();
    let mut left = slices.as_mut_slice();
    IoSlice::advance_slices(&mut left, sent);
    let mut written_bytes = 0;
    while !left.is_empty() {
        let some = left.get(..SLICES_MAX).unwrap_or(left);
        match rustix::io::writev(socket, some) {
            Ok(written) => {
                written_bytes += written;
                IoSlice::advance_slices(&mut left, written);
            }
            Err(Errno::INTR) => {}
            Err(Errno::AGAIN) => break,
            Err(errno) => return Err(SendError::Socket(errno.into())),
        }
    }
    Ok(written_bytes)
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::os::unix::net::UnixStream;

    use rustix::event::{PollFd, PollFlags, poll};
    use wire::batch::BatchBuilder;
    use wire::ids::{LeaderEpoch, Offset, TopicId, TopicIdPartition, TopicPartition};

    use super::*;
    use crate::log::{LogConfig, Origin};
    use crate::{LogManager, Placement, StorageConfig, StoredRecords};

    /// Writes a large batch to a new log, and returns it both as a file slice and as bytes.
    async fn stored(manager: &LogManager, partition: u8) -> (Piece, Bytes) {
        let topic_partition = TopicPartition::new("topic", partition.into());
        let partition_id = TopicIdPartition { topic_id: TopicId::random(), topic_partition };
        let log = manager.create(&partition_id, Placement::Any, LogConfig::default()).await.unwrap();
        let mut batch = BatchBuilder::new(Offset(0));
        batch.append(0, None, Some(&vec![partition; 300_000]));
        log.append_leader(batch.build(), LeaderEpoch(0), Origin::Client).await.unwrap();
        log.set_high_watermark(Offset(1));
        let StoredRecords::Slice(slice, log) = log.find(Offset(0), 1 << 20, Offset(1), true).await.unwrap()
        else {
            panic!("the records are in memory");
        };
        let bytes = log.read(Offset(0), 1 << 20, Offset(1), true).await.unwrap().into_bytes();
        (Piece::Stored(slice, log), bytes)
    }

    #[tokio::test]
    async fn everything_arrives_once_and_in_order_from_several_directories() {
        let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let config = StorageConfig {
            log_dirs: dirs.iter().map(|dir| dir.path().to_owned()).collect(),
            cluster_id: Some("cluster".to_owned()),
            ballast_bytes: 0,
            ..StorageConfig::default()
        };
        let locks = crate::DirectoryLocks::acquire(&config.log_dirs).unwrap();
        let manager = LogManager::start(locks, config).await.unwrap();

        let mut logs = Vec::new();
        for partition in 0..6 {
            logs.push(stored(&manager, partition).await);
        }
        // The logs alternate between two directories. Swap two of them, so that the test also covers consecutive
        // slices from the same directory.
        logs.swap(1, 2);

        let mut pieces = Vec::new();
        let mut expected = Vec::new();
        for (piece, bytes) in logs {
            let between = vec![Bytes::from_static(b"between"), Bytes::new(), Bytes::from_static(b"logs")];
            expected.extend(between.concat());
            pieces.push(Piece::Memory(between));
            expected.extend(bytes);
            pieces.push(piece);
        }
        pieces.push(Piece::Memory(vec![Bytes::from(vec![b'e'; 500_000])]));
        expected.resize(expected.len() + 500_000, b'e');

        let (near, mut far) = UnixStream::pair().unwrap();
        near.set_nonblocking(true).unwrap();
        let socket = Arc::new(OwnedFd::from(near));
        let reader = std::thread::spawn(move || {
            let mut received = Vec::new();
            far.read_to_end(&mut received).map(|_| received)
        });
        let mut transfer = Transfer::new(pieces);
        while !transfer.is_over() {
            poll(&mut [PollFd::new(&socket, PollFlags::OUT)], None).unwrap();
            transfer.go_on(&socket).await.unwrap().unwrap();
        }
        drop(socket);
        assert!(reader.join().unwrap().unwrap() == expected);
        manager.stop(None).await;
    }
}
