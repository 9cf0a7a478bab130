//! What start-up does with a second log of a partition in another log directory.

use std::time::Duration;

use wire::ids::Offset;

use super::logs::Logs;
use super::maintenance::MaintenanceWorker;
use crate::directory::Access;
use crate::log::without_dropped;
use crate::{History, PartitionLog, ProducerSnapshot, Repairer, Sources, Supply, Unsupplied};

/// Repairs the records that `used` has lost in a power loss from `double`, if that is an undamaged log with the same
/// last record. A move syncs only its copy, so a power loss in its last step can leave such a pair.
///
/// Other damage is left to the other replicas: `double` may be old, and compaction may have changed either log since.
pub(super) async fn repair_from(double: &PartitionLog, used: &PartitionLog) {
    if double.end_offset() != used.end_offset() || !is_continued(double, used) || double.has_holes() {
        return;
    }
    let compacted_end = double.place().reader().compacted_end();
    let mut repairer = Repairer::new(used, Duplicate(double), Unsupplied::Keep);
    for damage in used.damage_in_repair_order() {
        if !damage.was_unsynced() || damage.offsets.start < compacted_end {
            continue;
        }
        let partition = used.topic_partition();
        let (first_offset, last_offset) = (damage.offsets.start, damage.offsets.end.plus(-1));
        match repairer.repair(&damage.offsets).await {
            Ok(()) => tracing::info!(
                %partition, %first_offset, %last_offset,
                "repaired damaged records from the log's copy in another directory"
            ),
            Err(error) => tracing::warn!(
                %partition, %first_offset, %last_offset, %error,
                "cannot repair damaged records from the log's copy in another directory"
            ),
        }
    }
}

/// A second log as the only source of a repair.
struct Duplicate<'a>(&'a PartitionLog);

impl Sources for Duplicate<'_> {
    fn count(&self) -> usize {
        1
    }

    async fn fetch(&mut self, _: usize, from: Offset, max_bytes: usize) -> Supply {
        let Ok(records) = self.0.read(from, max_bytes, self.0.end_offset(), true).await else {
            return Supply::Lacking;
        };
        // Another replica may have the records that this log has dropped as damaged.
        let batches = without_dropped(records.into_bytes(), false);
        if batches.is_empty() { Supply::Lacking } else { Supply::Batches(batches, self.0.high_watermark()) }
    }

    async fn producers_at(&mut self, _: Offset) -> Option<ProducerSnapshot> {
        None
    }
}

/// Whether `used` has the last offset of `double`, in the same topic and leader epoch. A higher end offset alone proves
/// nothing: the partition may have restarted at offset 0 while the directory of `double` was missing.
fn is_continued(double: &PartitionLog, used: &PartitionLog) -> bool {
    let end = double.end_offset();
    double.topic_id() == used.topic_id()
        && double.epoch_at(end.plus(-1)).is_some_and(|epoch| used.history().ends_with(end, epoch))
}

/// Whether `double` can be deleted in favour of `used`. It must be empty, or `used` must continue it and have no known
/// damage.
fn is_redundant(double: &PartitionLog, used: &PartitionLog) -> bool {
    let History { start, end, .. } = double.history();
    start == end && double.topic_id() == used.topic_id() || is_continued(double, used) && !used.has_holes()
}

/// Disposes of `double`, a second log of the same partition as `used`. It is deleted if it has no records that `used`
/// lacks, and is otherwise kept as a stray log.
pub(super) fn give_up(
    double: &PartitionLog,
    used: &PartitionLog,
    maintenance: &MaintenanceWorker,
    logs: &Logs,
) {
    let place = double.place();
    let dir = place.directory.path.join(double.topic_partition().to_string());
    let path = dir.display();
    if is_redundant(double, used) {
        tracing::warn!(%path, "deleting a log that has moved to another directory");
        drop(place.close());
        maintenance.remove(dir, Duration::ZERO);
    } else {
        tracing::error!(%path, "another directory has a different log of this partition");
        // Rename the duplicate to `-stray`. If that fails, the next start-up tries again.
        let _ = place.directory.attempt(Access::Administer, || logs.strays.keep_open(double));
    }
}
