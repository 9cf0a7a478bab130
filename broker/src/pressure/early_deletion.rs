//! Deletes segments ahead of retention when a log directory is past its high disk watermark. The oldest segments go
//! first, and only topics that set `disk.pressure.retention.ms` are affected.

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime};

use metadata::MetadataImage;
use metadata::image::ConfigResource;
use storage::PartitionLog;
use wire::ids::{DirectoryId, Offset, TopicPartition};

use super::Pressure;
use super::report::DirectoryPressure;
use crate::config::is_tiered;
use crate::coordinators::internal_topics::is_internal;

const KEY: &str = "disk.pressure.retention.ms";

/// The pause after a deletion, so that the next decision is based on a measurement that includes it.
const MEASUREMENT_DELAY: Duration = Duration::from_secs(2);

/// The oldest deletable segment of each log, ordered by its latest timestamp.
type Oldest = BTreeMap<(i64, TopicPartition), (PartitionLog, Offset)>;

impl Pressure {
    pub(super) async fn delete_early(&self) {
        let mut directories = self.directories.subscribe();
        let mut offloaded_at = None;
        while directories.changed().await.is_ok() {
            let ids: Vec<_> = directories.borrow_and_update().iter().map(|directory| directory.id).collect();
            let short =
                directories.borrow().iter().filter(|it| it.excess_bytes > 0).map(|it| it.id).collect();
            if self.offload(short) {
                offloaded_at = Some(Instant::now());
            }
            // If tiered storage was recently asked to delete local copies of remote segments, wait for that to free
            // space before deleting any records, because it loses no data.
            if offloaded_at.is_some_and(|at| at.elapsed() < 2 * MEASUREMENT_DELAY) {
                continue;
            }
            // Handle one directory at a time, using its latest measurement. Directories that share a filesystem all
            // report the same excess, so deleting that much from each would delete more than needed.
            for id in ids {
                let short =
                    directories.borrow().iter().find(|it| it.id == id && it.excess_bytes > 0).cloned();
                if let Some(directory) = short
                    && self.delete_oldest(&directory).await > 0
                {
                    tokio::time::sleep(MEASUREMENT_DELAY).await;
                }
            }
        }
    }

    /// Tells tiered storage that the directories in `short` are short of space, so that it deletes their local copies
    /// of remote segments. Returns whether there is anything to offload.
    fn offload(&self, short: HashSet<DirectoryId>) -> bool {
        let Some(tiering) = &self.tiering else { return false };
        let can_offload = !short.is_empty() && tiering.can_offload(&self.replicas, &short);
        tiering.set_short_of_space(short);
        can_offload
    }

    /// Deletes segments, oldest first across all logs, until `directory.excess_bytes` are freed. Returns the bytes
    /// freed.
    async fn delete_oldest(&self, directory: &DirectoryPressure) -> u64 {
        let mut oldest = Oldest::new();
        let mut freed_bytes = 0;
        for log in self.logs.partitions().into_iter().filter(|log| log.directory() == directory.id) {
            self.offer_oldest(log, &mut oldest).await;
        }
        while freed_bytes < directory.excess_bytes
            && let Some(((latest_ms, partition), (log, start_offset))) = oldest.pop_first()
        {
            // Check again, because `disk.pressure.retention.ms` may have changed since the segment was selected.
            if !self.may_delete(&log, latest_ms) {
                continue;
            }
            // Ignore errors, which are reported through the log directory's state.
            let Ok(bytes @ 1..) = log.delete_segments_before(start_offset).await else { continue };
            tracing::warn!(
                %partition, bytes, %start_offset, path = %directory.path.display(),
                "deleted a segment ahead of retention, as {KEY} allows"
            );
            self.counters.deleted_bytes.fetch_add(bytes, Ordering::Relaxed);
            freed_bytes += bytes;
            self.offer_oldest(log, &mut oldest).await;
        }
        freed_bytes
    }

    async fn offer_oldest(&self, log: PartitionLog, oldest: &mut Oldest) {
        if pressure_retention_ms(&self.image(), &log).is_none() {
            return;
        }
        let Ok(Some(segment)) = log.oldest_segment().await else { return };
        if self.may_delete(&log, segment.latest_ms) {
            oldest.insert((segment.latest_ms, log.topic_partition().clone()), (log, segment.next_offset));
        }
    }

    /// Returns whether the topic's current `disk.pressure.retention.ms` allows deleting a segment whose largest
    /// timestamp is `latest_ms`.
    fn may_delete(&self, log: &PartitionLog, latest_ms: i64) -> bool {
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as i64);
        pressure_retention_ms(&self.image(), log)
            .is_some_and(|retention_ms| retention_ms == 0 || now_ms.saturating_sub(latest_ms) > retention_ms)
    }
}

/// The topic's `disk.pressure.retention.ms`, if it applies to this log. There is no broker-level default.
fn pressure_retention_ms(image: &MetadataImage, log: &PartitionLog) -> Option<i64> {
    let topic = image.topic_by_id(log.topic_id())?;
    let retention_ms = image.config(&ConfigResource::Topic(topic.name.clone()), KEY)?.trim().parse().ok()?;
    // Exclude tiered logs: advancing the start offset past a local segment would delete all earlier remote
    // segments.
    let is_remote = is_tiered(image, &topic.name) || log.start_offset() < log.local_start_offset();
    let is_allowed =
        retention_ms >= 0 && log.config()?.delete && !is_internal(topic.name.as_str()) && !is_remote;
    is_allowed.then_some(retention_ms)
}
