//! Sends the parts of an upload, several at a time. Each part is an object of its own, because an interrupted
//! multipart upload could not be listed and cleaned up.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::task::{JoinError, JoinSet};

use super::RemoteLog;
use super::upload::Upload;
use crate::RemoteError;
use crate::store::Room;

/// The maximum number of a segment's parts that are uploaded concurrently.
const PARTS_AT_ONCE: usize = 4;
/// A part that is not ready after this long gives up its room on the link meanwhile, so that a disk that hangs stops
/// no other disk's uploads.
const READY_WITHIN: Duration = Duration::from_secs(1);

/// A callback that throttles uploads. It takes a number of bytes, and returns a future that completes when they may
/// be sent.
pub type Pace<'a> = &'a (dyn Fn(usize) -> BoxFuture<'static, ()> + Sync);

/// Which parts of an upload to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Parts {
    /// Those that an earlier attempt has read, but has not stored.
    Missing,
    /// Those that have not been read yet.
    Remaining,
}

/// The tasks that each store a part, and return its number.
type Sending = JoinSet<Result<u32, RemoteError>>;

impl Upload {
    fn note_sent(&mut self, sent: Result<Result<u32, RemoteError>, JoinError>) -> Result<(), RemoteError> {
        self.stored.insert(sent.map_err(|error| RemoteError::Unavailable(error.to_string()))??);
        Ok(())
    }
}

impl RemoteLog {
    /// Stores and verifies `parts`. If the store fails one, the others that are under way may still complete.
    pub(super) async fn send_parts(
        &self,
        upload: &mut Upload,
        parts: Parts,
        pace: Pace<'_>,
    ) -> Result<(), RemoteError> {
        let mut sending = Sending::new();
        let mut result = self.start_parts(upload, parts, pace, &mut sending).await;
        while matches!(result, Ok(()) | Err(RemoteError::Unavailable(_)))
            && let Some(sent) = sending.join_next().await
        {
            result = result.and(upload.note_sent(sent));
        }
        result
    }

    async fn start_parts(
        &self,
        upload: &mut Upload,
        parts: Parts,
        pace: Pace<'_>,
        sending: &mut Sending,
    ) -> Result<(), RemoteError> {
        let mut missing = upload.missing_parts().into_iter();
        loop {
            let part = match parts {
                Parts::Missing => missing.next(),
                Parts::Remaining if upload.draft.is_done(upload.intent.end) => None,
                Parts::Remaining => Some(upload.draft.parts),
            };
            let Some(part) = part else { return Ok(()) };
            if sending.len() >= PARTS_AT_ONCE
                && let Some(sent) = sending.join_next().await
            {
                upload.note_sent(sent)?;
            }
            let room = self.tier.store.link.room(upload.ticket).await;
            while let Some(sent) = sending.try_join_next() {
                upload.note_sent(sent)?;
            }

            let Upload { draft, intent, ticket, .. } = &mut *upload;
            let part_bytes = room.bytes();
            let read = async {
                let permit = Arc::clone(&self.tier.uploads).acquire_owned().await;
                let pieces = match parts {
                    Parts::Missing => self.read_part_again(draft, intent.base, part).await,
                    Parts::Remaining => self.read_part(draft, intent.end, part_bytes).await,
                };
                (permit, pieces)
            };
            let ((permit, pieces), room) = keeping_briefly(room, read).await;
            let pieces = pieces?;
            if pieces.is_empty() {
                return Ok(());
            }
            let mut room = match room {
                Some(room) => room,
                None => self.tier.store.link.room(*ticket).await,
            };
            let size_bytes = pieces.iter().map(Bytes::len).sum();
            room.resize(size_bytes);
            pace(size_bytes).await;

            let (tier, log) = (Arc::clone(&self.tier), self.log.clone());
            let path = self.paths.part(intent.id, part);
            sending.spawn(async move {
                let _held = (permit, room);
                tier.store.put_verified(&path, pieces).await?;
                log.note_uploaded(size_bytes as u64);
                Ok(part)
            });
        }
    }
}

/// Awaits `read`, and returns `room` unless it had to be given up.
async fn keeping_briefly<T>(room: Room, read: impl Future<Output = T>) -> (T, Option<Room>) {
    let mut read = pin!(read);
    if let Ok(output) = tokio::time::timeout(READY_WITHIN, &mut read).await {
        return (output, Some(room));
    }
    drop(room);
    (read.await, None)
}
