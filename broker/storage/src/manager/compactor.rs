//! A log directory's compaction threads. While the directory is saturated (out of disk space), they free space in
//! small steps instead of running regular compactions.
//!
//! The internal topics have a thread of their own, because commits in a saturated directory depend on their
//! compaction, and one large segment can keep a thread busy for minutes.

mod reclamation;

use std::collections::HashSet;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;
use wire::ids::{TopicId, TopicPartition};

use reclamation::{Deferred, RETRY, defer};

use super::LogManager;
use super::logs::Logs;
use super::maintenance::Mailbox;
use crate::PartitionLog;
use crate::clock::now_ms;
use crate::directory::{Access, LogDirectory, State};
use crate::log::Compaction;
use crate::partition::Partition;

/// The memory for the keys of one compaction, unless [`LogManager::set_compaction_memory`] is called.
const DEFAULT_KEYS_BYTES: usize = 128 << 20;

/// The internal topics get one of this many parts of the memory for keys.
const KEYS_PARTS: usize = 8;

/// How often a saturated (full) log directory is searched for space to free.
const RECLAIM_INTERVAL: Duration = Duration::from_millis(250);

/// The minimum backoff after an online directory had no room to compact a segment.
const WITHOUT_ROOM_RETRY: Duration = Duration::from_mins(1);

pub(super) struct Compactor {
    pub(super) directory: Arc<LogDirectory>,
    pub(super) logs: Arc<Logs>,
    pub(super) mailbox: Arc<Mailbox>,
    /// `log.cleaner.enable`.
    pub(super) is_enabled: bool,
    /// Whether it works on the internal topics, or on all others.
    pub(super) is_internal: bool,
}

/// The logs that compaction skips until the broker restarts. The key includes the topic id, because a topic name can
/// be reused.
type Refused = HashSet<(TopicId, TopicPartition)>;

impl LogManager {
    /// Sets `log.cleaner.backoff.ms`.
    pub fn set_compaction_backoff(&self, backoff: Duration) {
        self.maintenance_workers
            .iter()
            .for_each(|worker| *worker.mailbox.compaction_backoff.lock() = backoff);
    }

    /// Sets `log.cleaner.dedupe.buffer.size`. The memory is divided evenly among the log directories, because they
    /// compact concurrently.
    pub fn set_compaction_memory(&self, bytes: usize) {
        for worker in &self.maintenance_workers {
            *worker.mailbox.compaction_keys_bytes.lock() = Some(bytes / self.maintenance_workers.len());
        }
    }
}

impl Compactor {
    pub(super) fn run(self) {
        let mut refused = Refused::new();
        let mut deferred = Deferred::new();
        let mut last = Instant::now();
        while self.mailbox.rest(RECLAIM_INTERVAL.min(self.pause())) {
            if self.directory.state() == State::Saturated {
                self.reclaim_space(&mut deferred);
            } else if self.is_enabled && last.elapsed() >= self.pause() {
                self.compact_due(&mut refused, &mut deferred);
                last = Instant::now();
            }
        }
    }

    /// Does one round's work without waiting for `log.cleaner.backoff.ms`.
    pub(super) fn run_once(&self) {
        if self.directory.state() == State::Saturated {
            self.reclaim_space(&mut Deferred::new());
        } else if self.is_enabled {
            self.compact_due(&mut Refused::new(), &mut Deferred::new());
        }
    }

    fn pause(&self) -> Duration {
        *self.mailbox.compaction_backoff.lock()
    }

    /// Compacts the logs that are due, the dirtiest first, until none is left or makes progress.
    fn compact_due(&self, refused: &mut Refused, deferred: &mut Deferred) {
        let mut has_compacted = true;
        while std::mem::take(&mut has_compacted) {
            deferred.retain(|_, until| *until > Instant::now());
            for log in self.due(refused, deferred) {
                let Some(_turn) = self.online_turn() else { return };
                let place = log.place();
                let Some(compaction) = plan_if_due(&place) else { continue };
                let began = Instant::now();
                match std::panic::catch_unwind(AssertUnwindSafe(|| self.compact(&log, &place, compaction))) {
                    Ok(Outcome::Compacted) => has_compacted = true,
                    // A saturated directory tries at once, within its reserve.
                    Ok(Outcome::Interrupted) if self.directory.state() != State::Online => return,
                    Ok(Outcome::Interrupted) => defer(deferred, &log, began, RETRY),
                    Ok(Outcome::LacksRoom) => defer(deferred, &log, began, WITHOUT_ROOM_RETRY),
                    Err(_) => drop(refused.insert((log.topic_id(), log.topic_partition().clone()))),
                }
                self.directory.outdate_checkpoints();
            }
        }
    }

    /// Waits until the other thread compacts no log, because each counts on most of an online directory's free space.
    /// Returns `None` once the directory is not online.
    fn online_turn(&self) -> Option<MutexGuard<'_, ()>> {
        while !self.directory.is_impaired.load(Ordering::Relaxed) {
            if let Some(turn) = self.mailbox.compacting.try_lock_for(RECLAIM_INTERVAL) {
                return Some(turn);
            }
        }
        None
    }

    fn keys_bytes(&self) -> usize {
        let bytes = self.mailbox.compaction_keys_bytes.lock().unwrap_or(DEFAULT_KEYS_BYTES);
        if self.is_internal { bytes / KEYS_PARTS } else { bytes - bytes / KEYS_PARTS }
    }

    /// The configured logs that this thread works on.
    fn own_logs(&self) -> Vec<PartitionLog> {
        let mut logs = self.logs.current.within(&self.directory);
        logs.retain(|log| {
            log.is_configured() && log.topic_partition().topic.is_internal() == self.is_internal
        });
        logs
    }

    /// The logs that are due for compaction, the dirtiest first.
    fn due(&self, refused: &Refused, deferred: &Deferred) -> Vec<PartitionLog> {
        let mut logs = self.own_logs();
        logs.retain(|log| {
            let partition = log.topic_partition();
            !deferred.contains_key(partition) && !refused.contains(&(log.topic_id(), partition.clone()))
        });
        let rated = logs.into_iter().filter_map(|log| Some((plan_if_due(&log.place())?.dirty_ratio, log)));
        let mut due: Vec<_> = rated.collect();
        due.sort_by(|(a, _), (b, _)| b.total_cmp(a));
        due.into_iter().map(|(_, log)| log).collect()
    }

    fn compact(&self, log: &PartitionLog, place: &Partition, compaction: Compaction) -> Outcome {
        let partition = log.topic_partition();
        let before_bytes = log.size_bytes();
        // Flush first: the newer record of a key must be durable before compaction removes the older ones.
        if place.flush().is_err() {
            return Outcome::Interrupted;
        }
        let whole_bytes_max = self.directory.step_record_bytes().min(self.directory.spare_bytes());
        let is_complete = if compaction.size_bytes() <= whole_bytes_max {
            self.compact_at_once(log, place, compaction).then_some(true)
        } else {
            self.compact_in_steps(place, compaction)
        };
        match is_complete {
            Some(true) => {
                tracing::info!(%partition, before_bytes, after_bytes = log.size_bytes(), "compacted a log");
                Outcome::Compacted
            }
            Some(false) if self.directory.state() == State::Online => {
                tracing::warn!(%partition, "the log directory has too little free space to compact all of a log");
                Outcome::LacksRoom
            }
            _ => Outcome::Interrupted,
        }
    }

    /// Writes all new segments before it installs any. The old ones stay for `file.delete.delay.ms`.
    fn compact_at_once(&self, log: &PartitionLog, place: &Partition, compaction: Compaction) -> bool {
        let write = || compaction.run(self.keys_bytes(), &self.directory.is_impaired);
        let mut result = match place.beside_writer(Access::Append, write) {
            Ok(written) => written,
            Err(error) => {
                let partition = log.topic_partition();
                tracing::error!(%partition, %error, "the log is not compacted until it is repaired");
                place.announce_damage();
                return false;
            }
        };
        crate::simulation::pause();
        // Also install if the directory has filled meanwhile, because the new segments already take their space.
        let installed =
            place.change(|log| result.take().map_or(Ok(false), |compacted| log.install(compacted, now_ms())));
        installed == Some(true)
    }
}

fn plan_if_due(place: &Partition) -> Option<Compaction> {
    let mut writer = place.log();
    if !writer.as_ref()?.config().compact {
        return None;
    }
    let plan = place.with(writer.as_mut(), Access::Append, |log| log.plan_compaction(now_ms()));
    plan.ok()?.filter(|compaction| compaction.is_due)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Compacted,
    /// The compaction did not complete, and may be retried.
    Interrupted,
    /// A segment could be neither copied nor split.
    LacksRoom,
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use wire::batch::BatchBuilder;
    use wire::ids::{LeaderEpoch, Offset, TopicIdPartition};

    use super::*;
    use crate::directory::State;
    use crate::{LogConfig, Origin, Placement, StorageConfig};

    fn record(value: u8) -> Bytes {
        let mut batch = BatchBuilder::new(Offset(0));
        batch.append(1, Some(b"key"), Some(&[value; 1000]));
        batch.build()
    }

    #[tokio::test]
    async fn a_log_that_is_deleted_while_it_is_compacted_is_no_fault_of_the_disk() {
        let dir = tempfile::tempdir().unwrap();
        let config = StorageConfig {
            log_dirs: vec![dir.path().to_owned()],
            cluster_id: Some("cluster".to_owned()),
            ballast_bytes: 0,
            compaction: false,
            ..StorageConfig::default()
        };
        let locks = crate::DirectoryLocks::acquire(&config.log_dirs).unwrap();
        let manager = LogManager::start(locks, config).await.unwrap();
        let partition = TopicIdPartition {
            topic_id: TopicId::random(),
            topic_partition: TopicPartition::new("topic", 0),
        };
        let config = LogConfig { compact: true, segment_bytes: 2000, ..LogConfig::default() };
        let log = manager.create(&partition, Placement::Any, config).await.unwrap();
        for value in 0..10 {
            log.append_leader(record(value), LeaderEpoch(0), Origin::Client).await.unwrap();
        }
        log.set_high_watermark(log.end_offset());

        let compactor = Compactor {
            directory: Arc::clone(&manager.directories[0]),
            logs: Arc::clone(&manager.logs),
            mailbox: Arc::default(),
            is_enabled: true,
            is_internal: false,
        };
        let place = log.place();
        let compaction = plan_if_due(&place).unwrap();
        manager.delete(log.topic_partition()).await.unwrap();
        assert_eq!(compactor.compact(&log, &place, compaction), Outcome::Interrupted);
        assert_eq!(manager.directories()[0].state, State::Online);
        manager.stop(None).await;
    }
}
