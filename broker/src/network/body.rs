//! Reads a request's body within the memory budget and a time limit.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::AsyncRead;
use tokio::time::{Instant, timeout_at};
use wire::frame::{FrameError, FrameReader};

use super::admission::{Admission, Class, RequestMemory};
use super::select::{lazy_sleep, unless};

/// The minimum rate at which a peer must transfer a frame once its grace period is over. A slower peer would tie up
/// memory that other connections need.
pub(super) const PACE_BYTES_PER_S: u64 = 64 << 10;
/// Receiving bytes extends a request's read deadline, but to no more than this far in the future.
const CREDIT_MAX: Duration = Duration::from_secs(2);

/// Reads a request frame of `length` bytes, or returns `None` if the peer sends it too slowly. Reading pauses while
/// the node's request memory is exhausted. A short frame that is already in the read buffer is returned anyway, so
/// that heartbeats and fetches are not held up by large Produce requests.
///
/// Time spent waiting for memory counts against `max_wait`. After that deadline, reading continues only while the
/// peer keeps sending at `PACE_BYTES_PER_S` or faster.
pub(super) async fn read(
    frames: &mut FrameReader<impl AsyncRead + Unpin>,
    length: usize,
    admission: &Arc<Admission>,
    client_id: Option<&str>,
    max_wait: Duration,
) -> Result<Option<(Bytes, RequestMemory)>, FrameError> {
    let deadline = Instant::now() + max_wait;
    let Some(start) = unless(lazy_sleep(max_wait), frames.peek(length.min(size_of::<i16>()))).await else {
        return Ok(None);
    };
    let api_key = start?.first_chunk().copied().map(i16::from_be_bytes);
    let mut memory = admission.request(Class::of(api_key, client_id));

    let frame = frames.begin(length);
    memory.holds(frame.len());
    if frame.len() == length {
        return Ok(Some((frame.freeze(), memory)));
    }
    // Box the future: it is large, and short requests do not need it.
    Box::pin(read_rest(frames, frame, length, memory, deadline)).await
}

async fn read_rest(
    frames: &mut FrameReader<impl AsyncRead + Unpin>,
    mut frame: BytesMut,
    length: usize,
    mut memory: RequestMemory,
    mut deadline: Instant,
) -> Result<Option<(Bytes, RequestMemory)>, FrameError> {
    while frame.len() < length {
        memory.wait_for_capacity().await;
        let before_bytes = frame.len();
        let Ok(read) = timeout_at(deadline, frames.read_more(&mut frame, length)).await else {
            return Ok(None);
        };
        read?;
        memory.holds(frame.len());

        let now = Instant::now();
        let earned = Duration::from_secs_f64((frame.len() - before_bytes) as f64 / PACE_BYTES_PER_S as f64);
        deadline = deadline.max((deadline.max(now) + earned).min(now + CREDIT_MAX));
    }
    Ok(Some((frame.freeze(), memory)))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;
    use crate::network::Limits;

    #[tokio::test(start_paused = true)]
    async fn a_fetch_that_arrives_byte_by_byte_does_not_wait_for_producers() {
        let admission = Admission::new(Limits { queued_bytes_max: 1000, ..Limits::default() });
        let mut produce = admission.request(Class::Produce);
        produce.holds(1000);
        produce.wait_for_capacity().await;
        let (mut peer, socket) = tokio::io::duplex(1);
        let mut frames = FrameReader::new(socket, 1000);

        let max_wait = Duration::from_secs(30);
        let fetch = [0, 1, 0, 17];
        let both = futures::future::join(
            read(&mut frames, fetch.len(), &admission, None, max_wait),
            peer.write_all(&fetch),
        );
        let (read, _) = tokio::time::timeout(max_wait, both).await.unwrap();
        assert_eq!(*read.unwrap().unwrap().0, fetch);
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_long_wait_for_memory_only_a_stalled_peer_fails() {
        const LENGTH: usize = 1 << 20;
        for sent_bytes in [0, LENGTH / 2, LENGTH] {
            let admission = Admission::new(Limits { queued_bytes_max: 1, ..Limits::default() });
            let mut other = admission.request(Class::Produce);
            other.holds(1);
            other.wait_for_capacity().await;
            let (mut peer, socket) = tokio::io::duplex(64 << 10);
            let mut frames = FrameReader::new(socket, LENGTH);
            let body = vec![0; sent_bytes];

            let release = async {
                tokio::time::sleep(Duration::from_secs(100)).await;
                drop(other);
            };
            let read = read(&mut frames, LENGTH, &admission, None, Duration::from_secs(30));
            let (read, _, ()) = tokio::join!(read, peer.write_all(&body), release);
            assert_eq!(read.unwrap().is_some(), sent_bytes == LENGTH);
        }
    }
}
