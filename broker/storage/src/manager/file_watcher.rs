//! Notices when someone deletes or replaces files under the running broker. Writes to such a log stop at
//! once, because records acknowledged afterwards would exist only in unlinked files.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use wire::ids::TopicPartition;

use super::changed_paths::{ChangedPaths, Watches};
use super::logs::Logs;
use super::maintenance::Mailbox;
use crate::PartitionLog;
use crate::clock::now_ms;
use crate::directory::{Access, LogDirectory, State, checkpoint};
use crate::log::{Log, Missing};
use crate::partition::Condition;

/// The interval at which inotify is polled.
const TICK: Duration = Duration::from_millis(200);
/// The interval between full scans, which check that each open file is still at its path.
const ROUND: Duration = Duration::from_secs(2);
/// How often the ballast file (disk space set aside for when the disk fills) is resized, and retention is applied to
/// logs with missing files.
const UPKEEP: Duration = Duration::from_secs(1);
/// Limits the periodic scans to `1 / SHARE` of the thread's time: the longer a scan takes, the less often it runs.
const SHARE: u32 = 50;
/// The maximum number of partitions named in one log message.
const NAMED: usize = 5;

/// Watches over the files of one directory, on a thread of its own.
pub(super) struct FileWatcher {
    pub(super) directory: Arc<LogDirectory>,
    pub(super) logs: Arc<Logs>,
    pub(super) mailbox: Arc<Mailbox>,
}

/// The watcher's state between checks.
#[derive(Default)]
struct WatchState {
    watches: Watches,
    /// Files that could not be rebuilt and are not retried.
    given_up: HashMap<TopicPartition, Vec<PathBuf>>,
    has_checkpoints: bool,
    detached: Vec<TopicPartition>,
    /// The number of segments that each log keeps open.
    segments_max: usize,
    /// The number of segments that each log had at its last check.
    segment_counts: HashMap<TopicPartition, usize>,
}

impl FileWatcher {
    pub(super) fn run(self) {
        let mut state = WatchState { watches: Watches::new(), ..WatchState::default() };
        let mut due = Instant::now();
        let mut upkeep_due = Instant::now();

        while self.mailbox.rest(TICK) {
            let mut changed_paths = state.watches.changed_paths();
            self.directory.unshare_ballast();
            let now = Instant::now();
            changed_paths.all |= now >= due;
            if now >= upkeep_due {
                upkeep_due = now + UPKEEP;
                self.directory.fit_ballast();
                changed_paths.logs.extend(state.detached.iter().cloned());
            }
            if !changed_paths.all && !changed_paths.own_files && changed_paths.logs.is_empty() {
                continue;
            }

            // Skip the check while deleted files are being restored: the restore leaves them consistent.
            let restoring = self.directory.restoring.try_lock();
            if self.directory.state() == State::Offline || restoring.is_none() {
                continue;
            }
            self.check(&changed_paths, &mut state);
            if changed_paths.all {
                due = Instant::now() + ROUND.max(now.elapsed() * SHARE);
            }
        }
    }

    /// Checks once whether any file in the log directory was deleted or replaced externally.
    pub(super) fn run_once(&self) {
        let _restoring = self.directory.restoring.lock();
        if self.directory.state() != State::Offline {
            self.check(&ChangedPaths { all: true, ..ChangedPaths::default() }, &mut WatchState::default());
        }
    }

    fn check(&self, changed_paths: &ChangedPaths, state: &mut WatchState) {
        match self.directory.displacement() {
            // Only log the error. If the disk is failing, the next I/O operation updates the directory's state.
            Err(error) => return tracing::debug!(%error, "cannot check the files of a log directory"),
            Ok(Some(reason)) => return self.directory.note_path(Some(&reason)),
            Ok(None) => self.directory.note_path(None),
        }
        if changed_paths.all || changed_paths.own_files {
            self.check_metadata_files(state);
        }
        let current = self.logs.current.within(&self.directory);
        if changed_paths.all {
            // Recompute how many segment files each log may keep open, by dividing the directory's descriptor budget
            // among the logs. A log whose segments have not been counted yet is assumed to need its full share.
            let counts = std::mem::take(&mut state.segment_counts);
            let count = |log: &PartitionLog| counts.get(log.topic_partition()).copied().unwrap_or(usize::MAX);
            state.segments_max = self.directory.budgets.retained_per_log(current.iter().map(count).collect());
        }

        let mut lost = Vec::new();
        for log in current
            .iter()
            .filter(|log| changed_paths.all || changed_paths.logs.contains(log.topic_partition()))
        {
            if let Some(file) = self.check_log(log, state) {
                lost.push(format!("{}: {}", log.topic_partition(), file.display()));
            }
        }
        if !lost.is_empty() {
            let path = self.directory.path.display();
            let logs = lost.len();
            lost.truncate(NAMED);
            tracing::error!(
                %path, logs, files = lost.join(", "),
                "files with records were deleted or replaced: nothing is written to these logs any more. Do not stop the \
                 broker, which still has them open: run `plimsoll log-dirs --restore`. If they were removed on \
                 purpose, `plimsoll log-dirs --confirm-removal TOPIC-PARTITION` releases their space"
            );
        }

        let is_detached = |log: &&PartitionLog| matches!(log.place().condition(), Condition::Detached(_));
        state.detached =
            current.iter().filter(is_detached).map(|log| log.topic_partition().clone()).collect();
        self.directory.note_detached(state.detached.len());
    }

    fn check_metadata_files(&self, state: &mut WatchState) {
        state.watches.add(None, &self.directory.path);
        let path = self.directory.path.display();
        match self.directory.repair_files() {
            Ok(repaired) if !repaired.is_empty() => {
                let files = repaired.join(", ");
                tracing::warn!(%path, files, "rewrote deleted files of the log directory");
            }
            Ok(_) => {}
            Err(error) => tracing::error!(%path, %error, "files of the log directory were deleted"),
        }
        let has_checkpoints = checkpoint::exist(&self.directory.path);
        if state.has_checkpoints && !has_checkpoints {
            tracing::warn!(%path, "rewriting deleted checkpoints");
            self.directory.outdate_checkpoints();
        }
        state.has_checkpoints = has_checkpoints;
    }

    /// Checks that a log's files are still on disk. Returns the path of a newly missing file.
    fn check_log(&self, log: &PartitionLog, state: &mut WatchState) -> Option<PathBuf> {
        let place = log.place();
        let mut writer = place.log();
        // Skip a log that has no writer, which means that it is being deleted, moved or restored.
        let writer = writer.as_mut()?;
        state.watches.add(Some(log.topic_partition()), writer.folder());
        let missing = writer.missing().ok()?;

        let was_detached = matches!(place.condition(), Condition::Detached(_));
        if let Some(first) = missing.records.first() {
            let reason = format!("{} was deleted or replaced", first.display());
            place.set_condition(Condition::Detached(reason.into()));
            self.retain_detached(log, writer, &missing);
            return (!was_detached).then(|| first.clone());
        }
        if was_detached {
            tracing::info!(partition = %log.topic_partition(), "a log has all its segments again");
            place.set_condition(Condition::Whole);
        }

        if missing.others.is_empty() {
            state.given_up.remove(log.topic_partition());
        } else if state.given_up.get(log.topic_partition()) != Some(&missing.others) {
            let (files, first) = (missing.others.len(), missing.others.first());
            tracing::warn!(partition = %log.topic_partition(), files, ?first, "rebuilding a log's deleted indexes or checkpoints");
            let repaired = self.directory.attempt(Access::Administer, || writer.repair_files(&missing));
            if repaired.is_err() || writer.missing().is_ok_and(|left| !left.others.is_empty()) {
                state.given_up.insert(log.topic_partition().clone(), missing.others);
            }
        }
        // Keep the newest segment files open, so that they can be restored from their descriptors if they are deleted
        // externally. Ignore errors, since the next check reports a missing file.
        if let Ok(count) = writer.hold_records(state.segments_max) {
            state.segment_counts.insert(log.topic_partition().clone(), count);
        }
        None
    }

    /// Applies retention to a log with missing files, which the maintenance worker skips.
    fn retain_detached(&self, log: &PartitionLog, writer: &mut Log, missing: &Missing) {
        let Some(config) = log.config() else { return };
        let delay_ms =
            if self.directory.state() == State::Saturated { 0 } else { config.file_delete_delay_ms };
        writer.configure(config);
        let reclaimed = self.directory.attempt(Access::Administer, || {
            let reclaimed = writer.reclaim_detached(missing, now_ms())?;
            writer.remove_deleted(now_ms().saturating_sub(delay_ms)).map(|()| reclaimed)
        });
        if let Some(reclaimed) = reclaimed.ok().filter(|reclaimed| reclaimed.segments > 0) {
            let partition = log.topic_partition();
            let segments = reclaimed.segments;
            let bytes = reclaimed.bytes;
            tracing::info!(%partition, segments, bytes, "retention deleted segments of a detached log");
            self.directory.outdate_checkpoints();
        }
    }
}
