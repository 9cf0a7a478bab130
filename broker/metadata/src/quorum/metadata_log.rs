//! `__cluster_metadata` as brokers fetch it: the newest snapshot and the recent batches.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use wire::batch::{BatchBuilder, BatchHeader, ControlType};
use wire::ids::{LeaderEpoch, Offset};
use wire::records::metadata::MetadataRecord;

use crate::image::MetadataImage;

/// Batches that a snapshot already covers are kept up to this size, for brokers that are only a little
/// behind.
const KEPT_BYTES: usize = 4 << 20;
/// A snapshot's batches hold this many records each.
const SNAPSHOT_BATCH_RECORDS: usize = 1024;

/// The committed image and its offset.
#[derive(Clone, Debug, Default)]
pub struct Committed {
    /// The cluster metadata.
    pub image: Arc<MetadataImage>,
    /// The next offset.
    pub end: Offset,
    /// The epoch of the last batch.
    pub epoch: LeaderEpoch,
}

/// Identifies a snapshot by the log position that it covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    /// The first offset that it does not cover.
    pub end: Offset,
    /// The epoch of the last batch that it covers.
    pub epoch: LeaderEpoch,
}

/// A snapshot in Kafka's format.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// Its end offset and epoch.
    pub id: SnapshotId,
    /// Its batches.
    pub bytes: Bytes,
}

/// The result of reading the log from an offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Read {
    /// Whole record batches. Empty when reading at the log end offset.
    Batches(Bytes),
    /// The position is before the log start, so the broker must fetch this snapshot.
    Snapshot(SnapshotId),
    /// The broker's log diverges after this epoch and end offset.
    Diverged(SnapshotId),
}

#[derive(Debug, Default)]
struct Parts {
    snapshot: Snapshot,
    /// The log start offset, and the epoch of the batch before it.
    start: SnapshotId,
    batches: VecDeque<(BatchHeader, Bytes)>,
    kept_bytes: usize,
}

/// The log that is shared between the state machine, which adds to it, and the APIs that serve it.
#[derive(Clone, Debug)]
pub struct MetadataLog {
    committed: watch::Sender<Committed>,
    parts: Arc<Mutex<Parts>>,
}

impl Default for MetadataLog {
    fn default() -> Self {
        Self { committed: watch::Sender::new(Committed::default()), parts: Arc::default() }
    }
}

impl MetadataLog {
    /// Subscribes to the committed state.
    #[must_use]
    pub fn committed(&self) -> watch::Receiver<Committed> {
        self.committed.subscribe()
    }

    fn parts(&self) -> MutexGuard<'_, Parts> {
        self.parts.lock()
    }

    /// The newest snapshot.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        self.parts().snapshot.clone()
    }

    /// The log start offset.
    #[must_use]
    pub fn start(&self) -> Offset {
        self.parts().start.end
    }

    /// Reads up to `bytes_max` from offset `from`, but at least one batch. `last` is the broker's last
    /// fetched epoch.
    #[must_use]
    pub fn read(&self, from: Offset, last: LeaderEpoch, bytes_max: usize) -> Read {
        let parts = self.parts();
        // Send the snapshot if the fetch offset is before the log start, or if the broker's last fetched epoch is
        // older than any in the log. The second check matters after `plimsoll migrate import`, when a broker's offset
        // can be in range but refer to the old quorum's log.
        if from < parts.start.end || (LeaderEpoch(0)..parts.start.epoch).contains(&last) {
            return Read::Snapshot(parts.snapshot.id);
        }

        let at = parts.batches.partition_point(|(header, _)| header.next_offset() <= from);
        let before = at.checked_sub(1).and_then(|before| parts.batches.get(before));
        let before = before.map_or(parts.start, |(header, _)| SnapshotId {
            end: header.next_offset(),
            epoch: header.leader_epoch,
        });
        let beyond = at == parts.batches.len() && from > before.end;
        if beyond || (last.0 >= 0 && from == before.end && last != before.epoch) {
            return Read::Diverged(parts.end_of(last));
        }

        let mut bytes = BytesMut::new();
        for (_, batch) in parts.batches.range(at..) {
            if !bytes.is_empty() && bytes.len() + batch.len() > bytes_max {
                break;
            }
            bytes.extend_from_slice(batch);
        }
        Read::Batches(bytes.freeze())
    }

    /// Appends a committed batch and publishes the resulting image.
    pub(super) fn push(&self, header: BatchHeader, batch: Bytes, image: Arc<MetadataImage>) {
        let mut parts = self.parts();
        parts.kept_bytes += batch.len();
        let end = header.next_offset();
        let epoch = header.leader_epoch;
        parts.batches.push_back((header, batch));
        parts.trim();
        drop(parts);
        self.committed.send_replace(Committed { image, end, epoch });
    }

    /// Replaces the snapshot, unless the given one is older.
    pub(super) fn set_snapshot(&self, snapshot: Snapshot) {
        let mut parts = self.parts();
        if snapshot.id >= parts.snapshot.id {
            parts.snapshot = snapshot;
            parts.trim();
        }
    }

    /// Restarts the log at the end of a snapshot that was received from the leader or loaded at start-up.
    pub(super) fn reset(&self, snapshot: Snapshot, image: Arc<MetadataImage>) {
        let id = snapshot.id;
        *self.parts() = Parts { snapshot, start: id, ..Parts::default() };
        self.committed.send_replace(Committed { image, end: id.end, epoch: id.epoch });
    }
}

impl Parts {
    /// Drops the oldest batches that the snapshot covers, down to [`KEPT_BYTES`].
    fn trim(&mut self) {
        while self.kept_bytes > KEPT_BYTES
            && let Some((header, _)) = self.batches.front()
            && header.next_offset() <= self.snapshot.id.end
            && let Some((header, batch)) = self.batches.pop_front()
        {
            self.kept_bytes -= batch.len();
            self.start = SnapshotId { end: header.next_offset(), epoch: header.leader_epoch };
        }
        debug_assert_eq!(self.kept_bytes == 0, self.batches.is_empty(), "the size counts the kept batches");
    }

    /// Finds the highest epoch in the log that is not greater than `epoch`, and returns it with its end offset.
    fn end_of(&self, epoch: LeaderEpoch) -> SnapshotId {
        let last = self.batches.iter().rev().find(|(header, _)| header.leader_epoch <= epoch);
        last.map_or(self.start, |(header, _)| SnapshotId {
            end: header.next_offset(),
            epoch: header.leader_epoch,
        })
    }
}

impl Snapshot {
    /// Encodes an image as a snapshot. The snapshot begins with control records, which include `voters`.
    #[must_use]
    pub fn new(id: SnapshotId, image: &MetadataImage, voters: &[(ControlType, Bytes)], now_ms: i64) -> Self {
        let mut bytes = BytesMut::new();
        let mut next = Offset(0);
        let mut batch = |fill: &mut dyn FnMut(&mut BatchBuilder)| {
            let mut builder = BatchBuilder::new(next).leader_epoch(id.epoch);
            fill(&mut builder);
            let batch = builder.build();
            next = BatchHeader::parse(&batch).map_or(next, |header| header.next_offset());
            bytes.extend_from_slice(&batch);
        };

        batch(&mut |builder| {
            builder.append_control(now_ms, ControlType::SnapshotHeader, snapshot_header(now_ms));
            for (kind, value) in voters {
                builder.append_control(now_ms, *kind, value.clone());
            }
        });

        let records: Vec<MetadataRecord> = image.to_records().collect();
        for chunk in records.chunks(SNAPSHOT_BATCH_RECORDS) {
            batch(&mut |builder| {
                chunk.iter().for_each(|record| builder.append(now_ms, None, Some(&record.encode())));
            });
        }

        batch(&mut |builder| {
            builder.append_control(now_ms, ControlType::SnapshotFooter, Bytes::from_static(&[0; 3]))
        });
        Self { id, bytes: bytes.freeze() }
    }
}

/// Kafka's `SnapshotHeaderRecord`: a version, the time of the last record, no tagged fields.
fn snapshot_header(now_ms: i64) -> Bytes {
    let mut header = vec![0; 2];
    header.extend(now_ms.to_be_bytes());
    header.push(0);
    header.into()
}
