//! Compares two logs of one partition that are in different log directories.

use crate::{History, PartitionLog};

/// Whether `log` is used instead of `other`. The later leader epoch wins, and then the longer log: length alone could
/// prefer a history that the partition has left behind.
///
/// A damaged log loses to an intact one that has all its records. A move syncs only its copy, so a power loss in its
/// last step can leave such a pair.
pub(super) fn is_better(log: &PartitionLog, other: &PartitionLog) -> bool {
    let rank = |log: &PartitionLog| (log.latest_epoch(), log.end_offset());
    if is_intact_copy(log, other) {
        true
    } else if is_intact_copy(other, log) {
        false
    } else {
        rank(log) > rank(other)
    }
}

fn is_intact_copy(copy: &PartitionLog, damaged: &PartitionLog) -> bool {
    damaged.has_holes()
        && is_redundant(damaged, copy)
        && copy.local_start_offset() <= damaged.local_start_offset()
}

/// Whether `double`, a second log of the same partition in another log directory, can safely be deleted in favour of
/// `used`. It must be empty, or `used` must be undamaged and contain its last offset in the same leader epoch. A
/// higher end offset alone proves nothing: the partition may have restarted at offset 0 while the directory of
/// `double` was missing.
pub(super) fn is_redundant(double: &PartitionLog, used: &PartitionLog) -> bool {
    let History { start, end, .. } = double.history();
    let last_epoch = double.epoch_at(end.plus(-1));
    let is_continued = last_epoch.is_some_and(|epoch| used.history().ends_with(end, epoch));
    double.topic_id() == used.topic_id() && (start == end || is_continued && !used.has_holes())
}
