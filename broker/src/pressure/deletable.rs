//! Measures how much a directory lacks, and whether deleting records can free that much.

use std::collections::{HashMap, HashSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use storage::{DirectoryStatus, FILES_PER_SEGMENT, LogManager, PartitionLog, PendingDeletions, State};
use wire::ids::DirectoryId;

use super::Pressure;
use super::advice::usage::Freed;
use super::relief::Relief;
use super::report::{DirectoryPressure, PressureReport, Processed, ProcessedLogs, Shortage};

/// The timeout for measuring the logs' disk usage, so that a slow disk cannot hold up a disk pressure report.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(2);

impl Pressure {
    /// Returns the [report](Self::report) with `is_full_without_logs` filled in, and the shortages if they are
    /// wanted. Both may need disk I/O.
    pub(crate) async fn detailed_report(&self, wants_shortages: bool) -> PressureReport {
        let mut report = self.report();
        let mut wanted = if wants_shortages { self.add_shortages(&mut report).await } else { HashMap::new() };
        let statuses = self.logs.directories();
        for directory in report.directories.iter().filter(|it| it.is_saturated && !it.has_room_to_return) {
            let Some(status) = statuses.iter().find(|it| it.id == Some(directory.id)) else { continue };
            wanted.insert(directory.id, missing(&self.logs, directory.id, status));
        }

        let deadline = tokio::time::Instant::now() + MEASURE_TIMEOUT;
        for directory in &mut report.directories {
            let Some(wanted) = wanted.get(&directory.id) else { continue };
            let is_enough = can_free(&self.logs, directory.id, *wanted);
            // On a timeout, assume that deleting logs would not free enough, so that `plimsoll free` deletes
            // nothing in vain.
            directory.is_full_without_logs =
                !tokio::time::timeout_at(deadline, is_enough).await.unwrap_or(false);
        }
        report
    }

    /// Fills in the shortage of each directory that is saturated, past its high watermark or catching up. Returns the
    /// space that the logs must give up for each online directory that needs more.
    async fn add_shortages(&self, report: &mut PressureReport) -> HashMap<DirectoryId, Freed> {
        let mut wanted = HashMap::new();
        let statuses = self.logs.directories();
        for directory in &mut report.directories {
            // The report is of the last sample, and the directory may have filled since.
            let status = statuses.iter().find(|it| it.id == Some(directory.id));
            directory.is_saturated |= status.is_some_and(|it| it.state == State::Saturated);
            directory.processed = self.processed(directory);
            if !directory.is_short()
                && !status.is_some_and(|it| self.observe_relief(directory.id, it).has_backlog)
            {
                continue;
            }
            let pending = self.logs.pending_deletions(directory.id).await;
            let shortage = pending.and_then(|pending| self.shortage(directory, pending));
            let shortage = shortage.unwrap_or(Shortage { is_unknown: true, ..Shortage::default() });
            directory.shortage = Some(shortage);

            let needed = Freed { bytes: shortage.needed_bytes, inodes: shortage.needed_inodes };
            if let Some(pending) = pending
                && !directory.is_saturated
                && needed != Freed::default()
            {
                // The need already allows for expired segments, which are still part of their logs.
                let expired = Freed { bytes: pending.segment_bytes, inodes: pending.segment_inodes };
                wanted.insert(directory.id, needed + expired);
            }
        }
        wanted
    }

    /// A directory that has room reports only its uploads, because they may free the space of a follower.
    fn processed(&self, directory: &DirectoryPressure) -> ProcessedLogs {
        let mut logs = ProcessedLogs::new();
        let mut add = |log: &PartitionLog, is_awaiting_turn: bool| {
            let processed =
                Processed { bytes: log.processed_bytes(), log_bytes: log.size_bytes(), is_awaiting_turn };
            let name = log.topic_partition();
            logs.entry(name.topic.to_string()).or_default().insert(name.partition, processed);
        };
        if directory.is_short() {
            for log in self.logs.partitions() {
                if log.directory() == directory.id && log.processed_bytes() > 0 {
                    add(&log, false);
                }
            }
        }
        for partition in self.replicas.partitions() {
            let log = partition.log();
            if let Some(remote) = partition.used_remote_log()
                && log.directory() == directory.id
                && (directory.is_short() || log.processed_bytes() > 0)
            {
                add(log, remote.is_awaiting_turn());
            }
        }
        logs
    }

    fn shortage(&self, last: &DirectoryPressure, pending: PendingDeletions) -> Option<Shortage> {
        let status = self.logs.directories().into_iter().find(|status| status.id == Some(last.id))?;
        let inodes = self.logs.inodes(last.id);

        let (needed_bytes, needed_inodes) = match (last.is_saturated, status.state == State::Saturated) {
            (_, true) => {
                let missing = missing(&self.logs, last.id, &status);
                (missing.bytes, missing.inodes)
            }
            (true, false) => (0, 0),
            (false, false) => {
                let needed = |excess: u64, free_before: u64, free_after: u64| match excess {
                    0 => 0,
                    _ => (excess + free_before).saturating_sub(free_after),
                };
                let inodes = last.inodes.zip(inodes);
                (
                    needed(last.excess_bytes, last.usable_bytes, status.usable_bytes + pending.bytes),
                    inodes.map_or(0, |(last, now)| needed(last.excess, last.free, now.free + pending.inodes)),
                )
            }
        };
        let Relief { is_relieved, has_backlog } = self.observe_relief(last.id, &status);
        Some(Shortage {
            needed_bytes,
            needed_inodes,
            deleted_bytes: pending.bytes,
            usable_bytes: Some(status.usable_bytes),
            is_saturated: match status.state {
                State::Online => Some(false),
                State::Saturated => Some(true),
                _ => None,
            },
            is_relieved,
            has_backlog,
            is_catching_up: has_backlog && !self.is_needed_for_writes(last.id),
            return_ballast_bytes: self.logs.ballast_bytes_min(last.id),
            is_unknown: false,
        })
    }
}

/// What must be freed before a saturated directory can come back online.
pub(super) fn missing(logs: &LogManager, id: DirectoryId, status: &DirectoryStatus) -> Freed {
    let inodes = logs.inodes(id).map_or(0, |it| it.needed_to_return.saturating_sub(it.free));
    // A ballast that is not released yet will be free space.
    let bytes =
        logs.return_bytes(id).saturating_sub(status.usable_bytes.saturating_add(status.ballast_bytes));
    // A return uses up the space that it has found.
    if logs.is_online_or_returning(id) { Freed::default() } else { Freed { bytes, inodes } }
}

/// Returns whether deleting the logs of all non-internal topics could free `wanted` for a directory. The logs of the
/// directories that share its space count too.
async fn can_free(logs: &LogManager, id: DirectoryId, wanted: Freed) -> bool {
    let open_in = |directories: &[DirectoryId]| {
        let mut open = logs.partitions();
        open.retain(|log| {
            directories.contains(&log.directory()) && !log.topic_partition().topic.is_internal()
        });
        open
    };
    // Try an estimate first, which needs no I/O and is usually enough. It counts a fixed overhead per segment, so if
    // it falls short, there are few enough segments to measure them all below.
    let seems_enough = |open: &[PartitionLog]| open.iter().map(estimated_space).sum::<Freed>().covers(wanted);
    if seems_enough(&open_in(&[id])) {
        return true;
    }
    let Some(mut directories) = logs.directories_sharing_space(id).await else { return false };
    directories.push(id);
    let open = open_in(&directories);
    if seems_enough(&open) {
        return true;
    }

    let is_online = logs.directories().iter().any(|it| it.id == Some(id) && it.state == State::Online);
    let mut freed = unopened_space(logs, &directories).await;
    for log in &open {
        if freed.covers(wanted) {
            break;
        }
        // Skip a log that cannot be measured: its directory is offline or stalled, so it cannot be deleted either.
        let Ok(usage) = log.usage().await else { continue };
        let segments = usage.segments.iter().map(|it| Freed { bytes: it.disk_bytes, inodes: it.inodes });
        let mut other = Freed { bytes: usage.other_bytes, inodes: usage.other_inodes };
        // The need of an online directory already allows for the deleted files.
        if is_online {
            other = other.without(Freed { bytes: usage.deleted_bytes, inodes: usage.deleted_inodes });
        }
        freed = freed + segments.sum::<Freed>() + other;
    }
    freed.covers(wanted)
}

/// Estimates a log's disk usage without I/O, ignoring preallocation and large producer snapshots.
fn estimated_space(log: &PartitionLog) -> Freed {
    /// The allowance per segment for indexes, small producer snapshots and partly used blocks.
    const SEGMENT_OVERHEAD_BYTES: u64 = 32 << 10;
    let segments = log.segment_count() as u64;
    Freed {
        bytes: log.size_bytes() / 64 * 65 + segments * SEGMENT_OVERHEAD_BYTES,
        inodes: segments * FILES_PER_SEGMENT,
    }
}

/// The disk usage of the non-internal logs in `directories` that could not be opened for lack of space. Logs with
/// unreadable files are excluded, because deleting them is never suggested.
async fn unopened_space(logs: &LogManager, directories: &[DirectoryId]) -> Freed {
    let unopenable: HashSet<_> = logs.unopenable().into_iter().map(|(name, _)| name).collect();
    let mut names = logs.names();
    names.retain(|name| !name.topic.is_internal() && !unopenable.contains(name) && logs.get(name).is_none());

    let mut paths = Vec::new();
    for directory in logs.directories().iter().filter(|it| it.id.is_some_and(|id| directories.contains(&id)))
    {
        paths.extend(names.iter().map(|name| directory.path.join(name.to_string())));
    }
    let measure = move || paths.iter().map(|path| allocated_space(path)).sum::<Freed>();
    tokio::task::spawn_blocking(measure).await.unwrap_or_default()
}

/// The space of `directory` and its files, or none if it is missing. Files with another hard link are excluded,
/// because deleting them frees nothing.
fn allocated_space(directory: &Path) -> Freed {
    let Ok(entries) = directory.read_dir() else { return Freed::default() };
    let files = entries.filter_map(|entry| entry.ok()?.metadata().ok()).filter(|file| file.nlink() == 1);
    let files = files.map(|file| Freed { bytes: file.blocks() * 512, inodes: 1 });
    files.sum::<Freed>() + Freed { bytes: 0, inodes: 1 }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quotafs::QuotaDir;
    use quotafs::quota::Limits;
    use storage::{LogConfig, Placement, StorageConfig};
    use wire::ids::{TopicId, TopicIdPartition, TopicPartition};

    use super::*;

    const MIB: u64 = 1 << 20;

    async fn start(disk: &QuotaDir) -> Arc<LogManager> {
        let config = StorageConfig {
            log_dirs: vec![disk.path().to_owned()],
            cluster_id: Some("test".to_owned()),
            ballast_bytes: 0,
            ..StorageConfig::default()
        };
        let locks = storage::DirectoryLocks::acquire(&config.log_dirs).unwrap();
        LogManager::start(locks, config).await.unwrap()
    }

    async fn can_free_bytes(logs: &LogManager, bytes: u64) -> bool {
        can_free(logs, logs.directories()[0].id.unwrap(), Freed::bytes(bytes)).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn preallocation_and_snapshots_count_unless_the_topic_is_internal() {
        let disk = QuotaDir::builder().quota(64 * MIB).build().unwrap();
        let logs = start(&disk).await;
        for topic in ["t", "__consumer_offsets"] {
            let partition = TopicIdPartition {
                topic_id: TopicId::random(),
                topic_partition: TopicPartition::new(topic, 0),
            };
            let config = LogConfig { preallocate: true, segment_bytes: 4 * MIB, ..LogConfig::default() };
            logs.create(&partition, Placement::Any, config).await.unwrap();
        }
        assert!(can_free_bytes(&logs, 4 * MIB).await);
        assert!(!can_free_bytes(&logs, 5 * MIB).await);

        // The need of an online directory already allows for this file.
        let deleted = disk.path().join("t-0/00000000000000000000.log.deleted");
        std::fs::write(deleted, vec![1; 2 * MIB as usize]).unwrap();
        assert!(!can_free_bytes(&logs, 5 * MIB).await);

        let snapshot = disk.path().join("t-0/00000000000000000000.snapshot");
        std::fs::write(snapshot, vec![1; 2 * MIB as usize]).unwrap();
        assert!(can_free_bytes(&logs, 6 * MIB).await);

        let id = logs.directories()[0].id.unwrap();
        assert!(can_free(&logs, id, Freed { bytes: 0, inodes: 3 }).await);
        assert!(!can_free(&logs, id, Freed { bytes: 0, inodes: 100 }).await);
        logs.stop(None).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_log_that_has_no_room_to_open_counts() {
        let disk = QuotaDir::builder().quota(64 * MIB).build().unwrap();
        start(&disk).await.stop(None).await;
        // Set up a log that cannot be opened: opening it has to create a segment file, and the disk has no free
        // inode.
        std::fs::create_dir(disk.path().join("t-0")).unwrap();
        std::fs::write(disk.path().join("t-0/00000000000000000000.index"), "").unwrap();
        std::fs::write(disk.path().join("t-0/other"), vec![1; 2 * MIB as usize]).unwrap();
        disk.volume().set_limits(Limits { inodes: Some(1), ..disk.volume().limits() }).unwrap();

        let logs = start(&disk).await;
        assert!(logs.partitions().is_empty());
        assert!(can_free_bytes(&logs, 2 * MIB).await);
        assert!(!can_free_bytes(&logs, 3 * MIB).await);
        logs.stop(None).await;
    }
}
