//! Applies Raft entries to the metadata, without I/O.

use std::sync::Arc;

use bytes::Bytes;
use openraft::{EntryPayload, LogId, SnapshotMeta, StoredMembership};
use wire::batch::{Batch, BatchBuilder, Batches};
use wire::ids::{LeaderEpoch, Offset};
use wire::records::metadata::MetadataRecord;

use super::format::records::StoredSnapshot;
use super::metadata_log::SnapshotId;
use super::voter_records::voters_records;
use super::{ApplyResult, Entry, Voter};
use crate::image::MetadataImage;
use crate::long_work;

/// The limit on a batch's decompressed size. Plimsoll itself does not compress metadata.
const INFLATED_BYTES_MAX: usize = 256 << 20;

/// The state machine's state after applying a Raft entry. It is cheap to clone.
#[derive(Clone, Default)]
pub(super) struct AppliedState {
    pub(super) last: Option<LogId<u64>>,
    pub(super) membership: StoredMembership<u64, Voter>,
    pub(super) image: Arc<MetadataImage>,
    pub(super) end: SnapshotId,
}

impl AppliedState {
    pub(super) fn load(stored: &StoredSnapshot) -> Self {
        let meta = SnapshotMeta::from(stored.meta.clone());
        Self {
            last: meta.last_log_id,
            membership: meta.last_membership,
            image: Arc::new(long_work::over_records(stored.bytes.len(), || {
                snapshot_image(stored.bytes.clone())
            })),
            end: SnapshotId { end: Offset(stored.end), epoch: LeaderEpoch(stored.epoch) },
        }
    }

    /// Applies the next Raft entry, and returns the batch that it adds to `__cluster_metadata`, if any. A proposed
    /// batch is ignored unless its base offset equals the log end offset, because otherwise its records were computed
    /// from outdated metadata.
    pub(super) fn apply(&mut self, entry: Entry) -> (ApplyResult, Option<Batch>) {
        self.last = Some(entry.log_id);
        let mut bytes = match entry.payload {
            EntryPayload::Blank => return (ApplyResult::Committed(self.end.end.0), None),
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
                self.voters_batch()
            }
            EntryPayload::Normal(proposal) if proposal.fits(self.end.end) => proposal.batch,
            EntryPayload::Normal(_) => return (ApplyResult::Void, None),
        };
        let Ok(mut batch) = Batch::split_from(&mut bytes) else { return (ApplyResult::Void, None) };
        let epoch = LeaderEpoch(i32::try_from(entry.log_id.leader_id.term).unwrap_or(i32::MAX));
        batch.stamp(self.end.end, epoch, None);
        let image = Arc::make_mut(&mut self.image);
        long_work::over_records(batch.bytes.len(), || records(&batch).for_each(|record| image.apply(record)));
        self.end = SnapshotId { end: batch.header.next_offset(), epoch };
        (ApplyResult::Committed(self.end.end.0), Some(batch))
    }

    /// Encodes the voter set as a control batch, from which Apache Kafka brokers learn the controllers.
    fn voters_batch(&self) -> Bytes {
        let mut batch = BatchBuilder::new(self.end.end);
        for (kind, value) in voters_records(&self.membership) {
            batch.append_control(0, kind, value);
        }
        batch.build()
    }
}

/// Decodes a snapshot into a metadata image. The caller must have verified the snapshot's checksum.
pub(super) fn snapshot_image(snapshot: Bytes) -> MetadataImage {
    let mut image = MetadataImage::default();
    let batches = Batches::new(snapshot).map_while(Result::ok);
    batches.flat_map(|batch| records(&batch)).for_each(|record| image.apply(record));
    image
}

/// Decodes the metadata records of a batch. A control batch yields none. The caller must already have verified the
/// data's checksum, because decoding errors are not returned.
pub(super) fn records(batch: &Batch) -> impl Iterator<Item = MetadataRecord> + use<> {
    let records = match batch.header.attributes.is_control() {
        true => Vec::new(),
        false => batch.records(INFLATED_BYTES_MAX).unwrap_or_default(),
    };
    records.into_iter().filter_map(|record| MetadataRecord::decode(&record.value?).ok())
}
