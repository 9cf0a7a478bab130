//! Explains disk usage that is not due to user topics' records, and other reasons why a directory stays saturated.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};

use wire::ids::{BrokerId, TopicPartition};

use super::usage::Freed;
use super::{Action, Advice, Note, Remedy, Risk, Work, WorkKind};
use crate::coordinators::internal_topics::is_internal;

/// The advice mentions internal topics and other programs' files if they use over `1 / NOTABLE_PART` of the disk.
const NOTABLE_PART: u64 = 8;
/// The space that indexes and the metadata quorum's files are assumed to use. It is subtracted when estimating how
/// much space other programs' files use.
const OWN_FILES_BYTES: u64 = 32 << 20;

/// Facts about one broker, used to explain what occupies its disks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Holders {
    /// All of the broker's logs, in all log directories.
    pub(crate) logs: Vec<StoredLog>,
    /// The cluster's reassignments.
    pub(crate) reassignments: HashMap<TopicPartition, Reassignment>,
    pub(crate) filesystems: Vec<Filesystem>,
    pub(crate) short_of_inodes: Vec<PathBuf>,
    pub(crate) is_return_held: bool,
    pub(crate) remote_storage_problem: Option<String>,
}

/// A log in one of the broker's directories.
#[derive(Clone, Debug)]
pub(crate) struct StoredLog {
    pub(crate) directory: PathBuf,
    pub(crate) partition: TopicPartition,
    pub(crate) size_bytes: u64,
    pub(crate) kind: LogKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LogKind {
    Current,
    /// A future replica: the copy that is being built by a move between log directories.
    Future,
    /// A stray log (one that is not assigned to this broker), with its path.
    Stray(PathBuf),
}

/// A reassignment under way.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reassignment {
    /// The partition's replicas after the reassignment completes.
    pub(crate) target: Vec<BrokerId>,
    pub(crate) adding: Vec<BrokerId>,
    /// Whether one of the old replicas is in sync. If not, a cancellation loses records.
    pub(crate) is_reversible: bool,
}

/// The filesystem of one directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Filesystem {
    pub(crate) directory: PathBuf,
    pub(crate) total_bytes: u64,
    /// The space used by all files on the filesystem, excluding the ballast file (reserved disk space).
    pub(crate) files_bytes: u64,
}

impl Holders {
    pub(super) fn is_moving(&self, partition: &TopicPartition) -> bool {
        self.reassignments.contains_key(partition) || self.futures().any(|future| future == partition)
    }

    /// The partitions that move between the broker's directories.
    fn futures(&self) -> impl Iterator<Item = &TopicPartition> {
        self.logs.iter().filter(|log| log.kind == LogKind::Future).map(|log| &log.partition)
    }

    pub(super) fn advise(&self, broker: i32, directory: &Path, is_saturated: bool, advice: &mut Advice) {
        if is_saturated && self.is_return_held {
            advice.remedies.push(Remedy::new(Risk::Lossless, "", Action::ReleaseHold, Freed::default()));
        }
        let futures: HashSet<_> = self.futures().collect();
        for log in self.logs.iter().filter(|log| log.directory == directory) {
            let is_reassigned = self
                .reassignments
                .get(&log.partition)
                .is_some_and(|it| !it.target.contains(&BrokerId(broker)));
            if log.kind == LogKind::Current && (is_reassigned || futures.contains(&log.partition)) {
                let kind = WorkKind::Move(log.partition.partition);
                advice.work.push(Work::new(kind, log.partition.topic.as_str(), log.size_bytes));
            }
            self.advise_on_log(BrokerId(broker), log, advice);
        }
        if let Some(filesystem) = self.filesystems.iter().find(|it| it.directory == directory) {
            self.name_large_holders(filesystem, advice);
        }
        advice.notes.extend(self.remote_storage_problem.clone().map(Note::RemoteStorageFails));
    }

    fn advise_on_log(&self, broker: BrokerId, log: &StoredLog, advice: &mut Advice) {
        let cancel = (Risk::Lossless, Action::CancelMove { partition: log.partition.partition });
        let (risk, action) = match (&log.kind, self.reassignments.get(&log.partition)) {
            (LogKind::Stray(path), _) => (Risk::StrayLog, Action::DeleteStray(path.clone())),
            (_, Some(moving)) if !moving.is_reversible && moving.target.contains(&broker) => return,
            (LogKind::Future, _) => cancel,
            (LogKind::Current, Some(moving)) if moving.adding.contains(&broker) => cancel,
            (LogKind::Current, _) => return,
        };
        advice.remedies.push(Remedy::new(
            risk,
            log.partition.topic.as_str(),
            action,
            Freed::bytes(log.size_bytes),
        ));
    }

    fn name_large_holders(&self, filesystem: &Filesystem, advice: &mut Advice) {
        let notable_bytes = filesystem.total_bytes / NOTABLE_PART;
        let mut internal = BTreeMap::<&str, u64>::new();
        for log in self.logs.iter().filter(|log| log.directory == filesystem.directory) {
            if is_internal(log.partition.topic.as_str()) {
                *internal.entry(log.partition.topic.as_str()).or_default() += log.size_bytes;
            }
        }
        let large = internal.into_iter().filter(|(_, bytes)| *bytes > notable_bytes);
        advice.notes.extend(large.map(|(topic, bytes)| Note::Internal(topic.to_owned(), bytes)));

        // The size of other programs' files is estimated as the filesystem's usage minus the broker's logs. Log
        // directories with the same capacity may share that filesystem, so subtract the logs in all of them.
        let is_alike = |log: &&StoredLog| {
            self.filesystems
                .iter()
                .any(|it| it.directory == log.directory && it.total_bytes == filesystem.total_bytes)
        };
        let logs_bytes: u64 = self.logs.iter().filter(is_alike).map(|log| log.size_bytes).sum();
        let other_bytes = filesystem.files_bytes.saturating_sub(logs_bytes);
        if other_bytes > notable_bytes.max(OWN_FILES_BYTES) {
            advice.notes.push(Note::OtherFiles(other_bytes));
        }
    }
}
