//! Keeps the metadata small enough for the quorum's files on a full disk.
//!
//! The log is emptied only by a snapshot. While a snapshot fits into its files, the log therefore always has room
//! again for deletions, elections and the like, which are never refused.

use kafka_protocol::ResponseError;
use wire::ids::BrokerId;
use wire::records::metadata::MetadataRecord;

use super::draft::ApiError;
use crate::image::MetadataImage;
use crate::quorum::{FileUsage, Member, Snapshot, SnapshotId};

/// The longest config value that counts as a setting such as `retention.ms`, and not as data.
const SHORT_VALUE_BYTES: usize = 128;

/// The part of a file that the metadata may take after a request, in sixteenths. A snapshot needs 14 at most.
#[derive(Clone, Copy, Debug)]
pub(super) enum Share {
    /// New topics, partitions, ACLs, quotas, credentials and long config values.
    Growth = 10,
    /// What an operator or a coordinator needs on a full disk: short config values, and the internal topics.
    Relief = 13,
}

impl Share {
    /// `image` includes `records`.
    pub(super) fn of(records: &[MetadataRecord], image: &MetadataImage) -> Self {
        let is_relief = |record: &MetadataRecord| match record {
            MetadataRecord::Config(config) => {
                config.value.as_ref().is_none_or(|it| it.len() <= SHORT_VALUE_BYTES)
            }
            MetadataRecord::Topic(topic) => topic.name.is_internal(),
            MetadataRecord::Partition(partition) => {
                image.topic_by_id(partition.topic_id).is_some_and(|topic| topic.name.is_internal())
            }
            MetadataRecord::PartitionChange(_) => true,
            _ => false,
        };
        if records.iter().all(is_relief) { Self::Relief } else { Self::Growth }
    }

    const fn of_file(self, file_bytes: u64) -> u64 {
        file_bytes / 16 * self as u64
    }
}

/// The voter with the least room, and the size of its files.
fn least_room(member: &Member, usage: FileUsage) -> (BrokerId, u64) {
    match member.voters_file_bytes_max() {
        Some((voter, file_bytes)) if file_bytes < usage.file_bytes => (voter, file_bytes),
        _ => (member.id(), usage.file_bytes),
    }
}

/// Whether a batch fits even if every record since the last snapshot has added to the metadata.
pub(super) fn surely_fits(member: &Member, batch_bytes: u64, share: Share) -> bool {
    // A member that is out of the quorum commits nothing.
    member.file_usage().is_none_or(|usage| {
        usage.snapshot_bytes + usage.log_bytes + batch_bytes <= share.of_file(least_room(member, usage).1)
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
    /// Extends the quorum's files as far as there is space, and refuses the request if it does not fit then.
    pub(super) async fn make_room(&self, member: &Member) -> Result<(), ApiError> {
        let Some(usage) = member.file_usage() else { return Ok(()) };
        member.reserve(2 * (usage.snapshot_bytes + usage.log_bytes + self.batch_bytes)).await;
        if surely_fits(member, self.batch_bytes, self.share) {
            return Ok(());
        }

        let Some(usage) = member.file_usage() else { return Ok(()) };
        let (voter, file_bytes) = least_room(member, usage);
        let bytes_max = self.share.of_file(file_bytes);
        let size_of = |image: &MetadataImage| {
            let encode = || Snapshot::new(SnapshotId::default(), image, &[], 0).bytes.len() as u64;
            crate::long_work::over_records(usize::try_from(file_bytes).unwrap_or(usize::MAX), encode)
        };
        let size_bytes = size_of(&self.after);
        let fits_log =
            usage.log_bytes + self.batch_bytes <= usage.file_bytes && self.batch_bytes <= bytes_max;
        if fits_log && (size_bytes <= bytes_max || size_bytes <= size_of(&self.before)) {
            return Ok(());
        }
        let message = format!(
            "the metadata disk of controller {voter} is full: the metadata would take {size_bytes} bytes, and there is \
             room for {bytes_max}. Free space on that disk, or delete topics"
        );
        Err(ApiError::new(ResponseError::PolicyViolation, message))
    }
}
