//! What start-up does with a second log of a partition in another log directory.

use std::time::Duration;

use wire::batch::Batches;
use wire::ids::{LeaderEpoch, Offset};

use super::delete::mark_deleted;
use super::directory_kind::DirectoryKind;
use super::logs::{Logs, Table};
use super::maintenance::MaintenanceWorker;
use crate::directory::Access;
use crate::log::is_dropped;
use crate::{LocalSegment, PartitionLog};

/// The size of one read when a log is verified.
const READ_BYTES: usize = 1 << 20;

/// Orders the logs of a partition by leader epoch, and then by length. Length alone could prefer a history that the
/// partition has left behind. The later log start offset decides a tie, so that no deleted records return.
pub(super) fn rank(log: &PartitionLog) -> (Option<LeaderEpoch>, Offset, Offset) {
    (log.latest_epoch(), log.end_offset(), log.start_offset())
}

/// Whether start-up would have preferred `late` to `open`, which no replica uses yet.
pub(super) fn supersedes_unused(late: &PartitionLog, open: &PartitionLog) -> bool {
    !open.is_configured() && late.topic_id() == open.topic_id() && rank(late) > rank(open)
}

/// Exchanges `double` with the log in `table` if that is damaged, and `double` is a whole copy of it. A move syncs only
/// its copy, so a power loss in its last step can leave such a pair.
pub(super) async fn prefer_whole(double: &mut PartitionLog, table: &Table) {
    let Some(used) = table.get(double.topic_partition()) else { return };
    // With another start offset, trimmed records would return, or untrimmed ones would go.
    let has_same_offsets = double.start_offset() == used.start_offset()
        && double.local_start_offset() <= used.local_start_offset()
        && double.end_offset() == used.end_offset();
    if used.has_holes() && has_same_offsets && is_continued(&used, double) && is_whole(double).await {
        let partition = used.topic_partition();
        tracing::warn!(%partition, "the log is damaged; using its intact copy in another directory");
        double.set_high_watermark(double.high_watermark().max(used.high_watermark()));
        table.write().insert(partition.clone(), double.clone());
        *double = used;
    }
}

/// Reads all of `log`, and returns whether it has every record that compaction has left. Its list of damage cannot tell,
/// because it omits records that nobody has read, and those that an operator has dropped.
async fn is_whole(log: &PartitionLog) -> bool {
    let compacted_end = log.place().reader().compacted_end();
    for LocalSegment { offsets, .. } in log.local_segments() {
        let mut next = offsets.start.max(log.local_start_offset());
        while next < offsets.end && !log.has_holes() {
            let Ok(records) = log.read(next, READ_BYTES, offsets.end, true).await else { return false };
            if records.size_bytes() == 0 {
                break;
            }
            for batch in Batches::new(records.into_bytes()) {
                match batch {
                    Ok(batch) if !is_dropped(&batch.header) => next = batch.header.next_offset(),
                    _ => return false,
                }
            }
        }
        // Until the topic's configuration is known, reads take a segment that was cut short for a compacted one.
        if next < offsets.end && offsets.end > compacted_end {
            return false;
        }
    }
    !log.has_holes()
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
    if double.start_offset() == double.end_offset() {
        return double.topic_id() == used.topic_id();
    }
    is_continued(double, used) && !used.has_holes()
}

/// Disposes of `double`, a second log of the same partition as `used`. It is deleted if it has no records that `used`
/// lacks, and is otherwise kept as a stray log. It stays as it is if `used` cannot be synced.
pub(super) async fn give_up(
    double: &PartitionLog,
    used: &PartitionLog,
    maintenance: &MaintenanceWorker,
    logs: &Logs,
) {
    let place = double.place();
    let dir = place.directory.path.join(double.topic_partition().to_string());
    let path = dir.display();
    if is_redundant(double, used) {
        // After a kill, only the copy of a move is synced. A failure takes `used` offline, and may cost it records.
        if let Err(error) = used.flush().await {
            return tracing::warn!(%path, %error, "keeping a duplicate log until the next start-up");
        }
        tracing::warn!(%path, "deleting a log that has moved to another directory");
        drop(place.close());
        // Rename it first. After a crash, a partly removed log could pass for a compacted one, and replace `used`.
        let deleted = place.directory.path.join(DirectoryKind::deleted(double.topic_partition()));
        // If the rename fails, the next start-up tries again.
        let _ =
            place.directory.attempt(Access::Administer, || mark_deleted(&place.directory, &dir, &deleted));
        maintenance.remove(deleted, Duration::ZERO);
    } else {
        tracing::error!(%path, "another directory has a different log of this partition");
        // Rename the duplicate to `-stray`. If that fails, the next start-up tries again.
        let _ = place.directory.attempt(Access::Administer, || logs.strays.keep_open(double));
    }
}
