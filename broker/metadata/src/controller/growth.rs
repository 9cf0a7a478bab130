//! Keeps the metadata small enough for the quorum's files on a full disk.
//!
//! The log is emptied only by a snapshot. While a snapshot fits into its files, the log therefore always has room
//! again for deletions, elections and the like, which are never refused.

use kafka_protocol::ResponseError;
use wire::ids::BrokerId;
use wire::records::metadata::MetadataRecord;

use super::draft::ApiError;
use crate::image::MetadataImage;
use crate::quorum::{Member, Snapshot, SnapshotId};

/// The longest config value that counts as a setting such as `retention.ms`, and not as data.
const SHORT_VALUE_BYTES: usize = 128;

/// The files grow ahead of need only if they could hold this many times the metadata.
const AMPLE_FACTOR: u64 = 8;

/// The `resource_type` of a broker's config.
const BROKER_RESOURCE: i8 = 4;

/// The part of a file that the metadata may take after a request, in sixteenths. A snapshot needs 14 at most.
#[derive(Clone, Copy, Debug)]
pub(super) enum Share {
    /// New topics, partitions, ACLs, quotas, credentials and long config values.
    Growth = 8,
    /// Reassignments, which may free a disk or fill it.
    Reassignment = 11,
    /// What an operator or a coordinator needs on a full disk: brokers' configs, short config values, and the
    /// internal topics.
    Relief = 13,
}

impl Share {
    /// `image` includes `records`.
    pub(super) fn of(records: &[MetadataRecord], image: &MetadataImage) -> Self {
        // An election that skips leader epochs writes the whole partition again.
        let is_change = |record: &MetadataRecord| match record {
            MetadataRecord::Partition(partition) => partition.partition_epoch > 0,
            other => matches!(other, MetadataRecord::PartitionChange(_)),
        };
        let is_relief = |record: &MetadataRecord| match record {
            _ if is_change(record) => true,
            MetadataRecord::Config(config) => {
                config.resource_type == BROKER_RESOURCE
                    || config.value.as_ref().is_none_or(|it| it.len() <= SHORT_VALUE_BYTES)
            }
            MetadataRecord::Topic(topic) => topic.name.is_internal(),
            MetadataRecord::Partition(partition) => {
                image.topic_by_id(partition.topic_id).is_some_and(|topic| topic.name.is_internal())
            }
            _ => false,
        };
        if records.iter().all(is_change) {
            Self::Reassignment
        } else if records.iter().all(is_relief) {
            Self::Relief
        } else {
            Self::Growth
        }
    }

    const fn of_file(self, file_bytes: u64) -> u64 {
        file_bytes / 16 * self as u64
    }

    /// The size of the smallest file in which `bytes` are within this share.
    const fn file_for(self, bytes: u64) -> u64 {
        bytes.div_ceil(self as u64) * 16
    }
}

/// The voter with the least room, and the size that its files can have. This member's can have `own_bytes`.
fn least_room(member: &Member, own_bytes: u64) -> (BrokerId, u64) {
    match member.voters_file_bytes_max() {
        Some((voter, file_bytes)) if file_bytes < own_bytes => (voter, file_bytes),
        _ => (member.id(), own_bytes),
    }
}

/// Whether a batch fits even if every record since the last snapshot has added to the metadata.
pub(super) fn surely_fits(member: &Member, batch_bytes: u64, share: Share) -> bool {
    // A member that is out of the quorum commits nothing.
    member.file_usage().is_none_or(|usage| {
        usage.snapshot_bytes + usage.log_bytes + batch_bytes
            <= share.of_file(least_room(member, usage.file_bytes).1)
    })
}

/// The last request of a batch, if that batch does not [surely fit](surely_fits).
pub(super) struct Growth {
    pub(super) before: MetadataImage,
    pub(super) after: MetadataImage,
    pub(super) batch_bytes: u64,
    pub(super) share: Share,
}

impl Growth {
    /// Extends the quorum's files for the request, or refuses it. A refused request takes no space.
    pub(super) async fn make_room(&self, member: &Member) -> Result<(), ApiError> {
        let Some(usage) = member.file_usage() else { return Ok(()) };
        let (voter, file_bytes_max) = least_room(member, member.file_bytes_max().await);
        let most_bytes = usage.snapshot_bytes + usage.log_bytes + self.batch_bytes;
        if AMPLE_FACTOR * most_bytes <= file_bytes_max {
            member.reserve(3 * most_bytes).await;
            if surely_fits(member, self.batch_bytes, self.share) {
                return Ok(());
            }
        }

        let size_of = |image: &MetadataImage| {
            let encode = || Snapshot::new(SnapshotId::default(), image, &[], 0).bytes.len() as u64;
            crate::long_work::over_records(usize::try_from(most_bytes).unwrap_or(usize::MAX), encode)
        };
        let size_bytes = size_of(&self.after);
        let mut needed_bytes = self.share.file_for(size_bytes);
        if needed_bytes > usage.file_bytes.min(file_bytes_max) && size_bytes <= size_of(&self.before) {
            needed_bytes = 0;
        }
        // A snapshot is due when the log takes a quarter of its file, and the batch must fit beside that.
        let needed_bytes = needed_bytes.max(Share::Reassignment.file_for(self.batch_bytes));
        let refuse = |message| Err(ApiError::new(ResponseError::PolicyViolation, message));
        if needed_bytes > file_bytes_max {
            return refuse(format!(
                "the metadata disk of controller {voter} is full: each of the quorum's four files would need \
                 {needed_bytes} bytes, and there is room for {file_bytes_max}. Free space on that disk, or delete topics"
            ));
        }
        member.reserve(needed_bytes).await;
        if member.file_bytes().is_some_and(|file_bytes| file_bytes < needed_bytes) {
            return refuse(format!(
                "controller {} cannot extend the quorum's files to {needed_bytes} bytes; its log has the reason",
                member.id()
            ));
        }
        Ok(())
    }
}
