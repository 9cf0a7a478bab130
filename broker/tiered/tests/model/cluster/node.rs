//! One node: its process if it runs, and what the model knows of its disks.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use storage::{LogManager, PartitionLog, Prepared};
use tiered::{RemoteLog, Tier};
use wire::ids::LeaderEpoch;

use super::tiering::Round;
use crate::model::machine::Job;
use crate::model::oracle::Allowances;
use crate::model::sequence::{Shutdown, Work};

pub(super) struct Node {
    /// `log.dirs`.
    pub(super) directories: Vec<PathBuf>,
    pub(super) process: Option<Process>,
    /// The leader epoch that this node last followed or led. The node's log is a prefix of the log of that epoch's
    /// leader.
    pub(super) followed: LeaderEpoch,
    /// The offset range of the node's local log when the node last ran.
    pub(super) local: Range<i64>,
    /// The records before this offset must survive a power loss.
    pub(super) synced: i64,
    /// The offsets that injected faults have destroyed on this node. They stay in the set after a repair.
    pub(super) harmed: BTreeSet<i64>,
    /// The offsets that the node has correctly reported as damaged, including offset gaps next to those in
    /// `harmed`.
    pub(super) reported: BTreeSet<i64>,
    /// Whether any offset in `harmed` was destroyed by something other than a power loss.
    pub(super) was_corrupted: bool,
    /// Whether the node lost power and has not yet recovered its log.
    pub(super) has_lost_power: bool,
    /// How the node goes down when its scheduled crash happens.
    pub(super) planned_crash: Shutdown,
    /// The offset of the node's last fetch from the current leader.
    pub(super) fetched: Option<i64>,
    pub(super) removed_disk: Option<RemovedDisk>,
    /// Whether offset commits have used the space reserved for coordinators since the disk filled.
    pub(super) has_spent_reserve: bool,
}

pub(super) struct Process {
    pub(super) replica: Replica,
    /// Whether the replica has been neither leader nor follower since the process started.
    pub(super) is_idle: bool,
    pub(super) relocation: Option<Job>,
    pub(super) compaction: Option<Job>,
    pub(super) round: Option<Round>,
    pub(super) repair: Option<Prepared>,
}

#[derive(Clone)]
pub(super) struct Replica {
    pub(super) manager: Arc<LogManager>,
    pub(super) log: PartitionLog,
    pub(super) tier: Arc<Tier>,
    pub(super) remote: Arc<RemoteLog>,
}

/// A log directory that was taken out of `log.dirs`, and what was known of its log.
pub(super) struct RemovedDisk {
    pub(super) directory: PathBuf,
    pub(super) followed: LeaderEpoch,
    pub(super) harmed: BTreeSet<i64>,
    pub(super) reported: BTreeSet<i64>,
    pub(super) allowed: Allowances,
}

impl Node {
    pub(super) fn new(root: &Path) -> Self {
        Self {
            directories: vec![root.join("a"), root.join("b")],
            process: None,
            followed: LeaderEpoch::NONE,
            local: 0..0,
            synced: 0,
            harmed: BTreeSet::new(),
            reported: BTreeSet::new(),
            was_corrupted: false,
            has_lost_power: false,
            planned_crash: Shutdown::Kill,
            fetched: None,
            removed_disk: None,
            has_spent_reserve: false,
        }
    }

    /// Returns the node's process. Panics if the node is not running.
    pub(super) fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("the node runs")
    }

    pub(super) fn has_damage(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.replica.log.has_holes())
    }

    pub(super) fn has_paused(&self, work: Work) -> bool {
        self.process.as_ref().is_some_and(|process| match work {
            Work::Move => process.relocation.is_some(),
            Work::Compaction => process.compaction.is_some(),
            Work::Upload => process.round.is_some(),
            Work::Repair => process.repair.is_some(),
        })
    }

    pub(super) fn describe(&self) -> String {
        let Some(Process { replica: Replica { log, .. }, .. }) = &self.process else {
            return "stopped".to_owned();
        };
        let bases: Vec<_> = log.local_segments().iter().map(|segment| segment.offsets.start.0).collect();
        let damage: Vec<_> = log.damage().iter().map(|it| it.offsets.start.0..it.offsets.end.0).collect();
        format!(
            "start {}, local {}, stable {}, committed {}, end {}, segments {bases:?}, damage {damage:?}{}",
            log.start_offset(),
            log.local_start_offset(),
            log.last_stable_offset(),
            log.high_watermark(),
            log.end_offset(),
            if log.is_saturated() { ", saturated" } else { "" },
        )
    }
}

impl Replica {
    /// The log directory that holds the log.
    pub(super) fn directory(&self) -> PathBuf {
        let mut directories = self.manager.directories().into_iter();
        directories.find(|directory| directory.id == Some(self.log.directory())).unwrap().path
    }

    /// The directory of the log's own files.
    pub(super) fn partition_directory(&self) -> PathBuf {
        self.directory().join(self.log.topic_partition().to_string())
    }

    pub(super) fn other_directory(&self) -> Option<wire::ids::DirectoryId> {
        let mut ids = self.manager.directories().into_iter().filter_map(|directory| directory.id);
        ids.find(|id| *id != self.log.directory())
    }
}
