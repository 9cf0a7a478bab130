//! Notices when someone deletes or replaces files under the running broker. Writes to such a log end at once:
//! what would be acknowledged from then on would be in files that nobody can open again.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::{Resource, getrlimit};
use wire::ids::TopicPartition;

use super::keeper::Letters;
use super::logs::Logs;
use super::touched::{Touched, Watches};
use crate::PartitionLog;
use crate::directory::{Access, LogDirectory, State, checkpoint};
use crate::log::Log;
use crate::partition::Condition;

/// The interval at which inotify is polled.
const TICK: Duration = Duration::from_millis(200);
/// The interval at which all paths are compared with the open files.
const ROUND: Duration = Duration::from_secs(2);
/// A comparison that takes long takes place less often: at most this part of the time.
const SHARE: u32 = 50;
/// The number of logs listed in a message.
const NAMED: usize = 5;

/// Watches over the files of one directory, on a thread of its own.
pub(super) struct Guard {
    pub(super) directory: Arc<LogDirectory>,
    pub(super) logs: Arc<Logs>,
    pub(super) letters: Arc<Letters>,
    /// Among how many directories the files are divided that may be kept open.
    pub(super) directories: usize,
}

/// The watcher's state between checks.
struct Memory {
    watches: Watches,
    /// Files that could not be rebuilt and are not retried.
    given_up: HashMap<TopicPartition, Vec<PathBuf>>,
    has_checkpoints: bool,
    /// The remaining budget of open segment files.
    files_left: usize,
}

impl Guard {
    pub(super) fn run(self) {
        let mut memory = Memory {
            watches: Watches::new(),
            given_up: HashMap::new(),
            has_checkpoints: false,
            files_left: 0,
        };
        let mut due = Instant::now();
        while self.letters.rest(TICK) {
            let mut touched = memory.watches.touched();
            let now = Instant::now();
            touched.all |= now >= due;
            if !touched.all && touched.logs.is_empty() {
                continue;
            }
            // A restore in progress leaves the files consistent.
            let restoring = self.directory.restoring.try_lock();
            if self.directory.state() == State::Offline || restoring.is_none() {
                continue;
            }
            self.look(&touched, &mut memory);
            if touched.all {
                due = Instant::now() + ROUND.max(now.elapsed() * SHARE);
            }
        }
    }

    fn look(&self, touched: &Touched, memory: &mut Memory) {
        match self.directory.displacement() {
            // The disk is failing. The next operation on it changes the directory's state.
            Err(error) => return tracing::debug!(%error, "cannot check the files of a log directory"),
            Ok(Some(reason)) => return self.directory.note_path(Some(&reason)),
            Ok(None) => self.directory.note_path(None),
        }
        if touched.all {
            self.look_after_belongings(memory);
            memory.files_left = self.files_max();
        }
        let current = self.logs.current.within(&self.directory);
        let mut lost = Vec::new();
        for log in current.iter().filter(|log| touched.all || touched.logs.contains(log.topic_partition())) {
            if let Some(file) = self.look_at(log, memory) {
                lost.push(format!("{}: {}", log.topic_partition(), file.display()));
            }
        }
        if !lost.is_empty() {
            let (path, logs) = (self.directory.path.display(), lost.len());
            lost.truncate(NAMED);
            tracing::error!(
                %path, logs, files = lost.join(", "),
                "files with records were deleted or replaced: nothing is written to these logs any more. Do not stop the \
                 broker, which still has them open: run `plimsoll log-dirs --restore`"
            );
        }
        let is_detached = |log: &&PartitionLog| matches!(log.place().condition(), Condition::Detached(_));
        self.directory.note_detached(current.iter().filter(is_detached).count());
    }

    /// Half of the files that the process may open are for connections and indexes.
    fn files_max(&self) -> usize {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        usize::try_from(limit / 2).unwrap_or(usize::MAX) / self.directories.max(1)
    }

    fn look_after_belongings(&self, memory: &mut Memory) {
        memory.watches.add(None, &self.directory.path);
        let path = self.directory.path.display();
        match self.directory.mend() {
            Ok(mended) if !mended.is_empty() => {
                let files = mended.join(", ");
                tracing::warn!(%path, files, "rewrote deleted files of the log directory");
            }
            Ok(_) => {}
            Err(error) => tracing::error!(%path, %error, "files of the log directory were deleted"),
        }
        let has_checkpoints = checkpoint::exist(&self.directory.path);
        if memory.has_checkpoints && !has_checkpoints {
            tracing::warn!(%path, "rewriting deleted checkpoints");
            self.directory.outdate_checkpoints();
        }
        memory.has_checkpoints = has_checkpoints;
    }

    /// Compares one log with its files. Returns a newly missing one.
    fn look_at(&self, log: &PartitionLog, memory: &mut Memory) -> Option<PathBuf> {
        let place = log.place();
        let mut writer = place.log();
        // It is being deleted, moved or restored.
        let writer = writer.as_mut()?;
        memory.watches.add(Some(log.topic_partition()), writer.folder());
        let missing = self.directory.stall.activity.track(|| writer.missing()).ok()?;
        let was_detached = matches!(place.condition(), Condition::Detached(_));
        if let Some(first) = missing.records.first() {
            let reason = format!("{} was deleted or replaced", first.display());
            place.set_condition(Condition::Detached(reason.into()));
            return (!was_detached).then(|| first.clone());
        }
        if was_detached {
            tracing::info!(partition = %log.topic_partition(), "a log's files are back");
            place.set_condition(Condition::Whole);
        }
        if missing.others.is_empty() {
            memory.given_up.remove(log.topic_partition());
        } else if memory.given_up.get(log.topic_partition()) != Some(&missing.others) {
            let files = missing.others.len();
            tracing::warn!(partition = %log.topic_partition(), files, "rebuilding a log's deleted indexes or checkpoints");
            let mended = self.directory.attempt(Access::Administer, || writer.mend(&missing));
            if mended.is_err() || writer.missing().is_ok_and(|left| !left.others.is_empty()) {
                memory.given_up.insert(log.topic_partition().clone(), missing.others);
            }
        }
        self.hold(writer, memory);
        None
    }

    /// Keeps the files with records open, as far as the limit of open files goes.
    fn hold(&self, log: &Log, memory: &mut Memory) {
        // One that cannot be opened is missed at the next look.
        let held =
            self.directory.stall.activity.track(|| log.hold_records(memory.files_left)).unwrap_or_default();
        memory.files_left = memory.files_left.saturating_sub(held);
    }
}
