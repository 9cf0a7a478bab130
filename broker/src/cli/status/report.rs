//! The state of a cluster. These types are the output of `--json`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use metadata::pressure::Level;
use serde::Serialize;

use crate::pressure::report::InodePressure;
use crate::tiering::RemoteStorageReport;

#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    pub(super) time: String,
    pub(super) cluster_id: String,
    /// Whether there are no problems.
    pub(super) healthy: bool,
    pub(super) problems: Vec<String>,
    pub(super) quorum: Quorum,
    pub(super) brokers: Vec<Broker>,
    pub(super) partitions: Partitions,
    /// The automatic operations that `movements.held` currently pauses; `None` if the config cannot be read.
    pub(super) pauses: Option<Vec<String>>,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Quorum {
    pub(super) leader: Option<i32>,
    pub(super) epoch: Option<i32>,
    pub(super) voters: Vec<Voter>,
    /// The reason why the quorum could not be described.
    pub(super) error: Option<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct Voter {
    pub(super) id: i32,
    pub(super) lag: i64,
    /// Whether the quorum leader has heard from this voter in the last few seconds.
    pub(super) responds: bool,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Broker {
    pub(super) id: i32,
    pub(super) address: String,
    pub(super) rack: Option<String>,
    pub(super) fenced: bool,
    pub(super) reachable: bool,
    /// The reason why the broker's log directories could not be described.
    pub(super) error: Option<String>,
    pub(super) leaders: usize,
    pub(super) replicas: usize,
    pub(super) damaged_replicas: usize,
    pub(super) directories: Vec<Directory>,
    /// The state of the broker's remote storage; `None` if tiered storage is disabled.
    pub(super) remote_storage: Option<RemoteStorageReport>,
    /// The problems that the broker reports for its coordinators, its node's controller and the active controller.
    pub(super) problems: Vec<String>,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Directory {
    pub(super) path: PathBuf,
    pub(super) state: String,
    /// Whether it takes no new replicas.
    pub(super) cordoned: bool,
    pub(super) total_bytes: u64,
    pub(super) usable_bytes: u64,
    pub(super) watermark_level: Level,
    pub(super) fill_bytes_per_second: Option<i64>,
    pub(super) seconds_to_full: Option<u64>,
    /// Whether the estimated time until the directory is full is below `log.dir.fill.warning.ms`.
    pub(super) full_soon: bool,
    /// `None` if the filesystem has no fixed number of inodes.
    pub(super) inodes: Option<InodePressure>,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Partitions {
    pub(super) topics: usize,
    pub(super) total: usize,
    /// The partitions at risk, most severe first.
    pub(super) at_risk: Vec<Partition>,
    /// The reasons why ACLs may have left partitions out.
    pub(super) hidden: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct Partition {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) risk: Risk,
    pub(super) leader: Option<i32>,
    pub(super) replicas: Vec<i32>,
    pub(super) isr: Vec<i32>,
    /// The topic's `min.insync.replicas`; `None` if its config cannot be read.
    pub(super) min_isr: Option<usize>,
}

/// The ways in which a partition can be at risk, most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Risk {
    Offline,
    /// Produce requests are rejected because too few in-sync replicas have disk space.
    DiskFull,
    UnderMinIsr,
    /// The ISR has shrunk to exactly `min.insync.replicas`.
    AtMinIsr,
    UnderReplicated,
}

impl Risk {
    const fn name(self) -> &'static str {
        match self {
            Self::Offline => "offline",
            Self::DiskFull => "disk-full",
            Self::UnderMinIsr => "under-min-isr",
            Self::AtMinIsr => "at-min-isr",
            Self::UnderReplicated => "under-replicated",
        }
    }
}

impl std::fmt::Display for Risk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.name())
    }
}

impl Serialize for Risk {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl Broker {
    pub(super) fn problem(&self) -> Option<&'static str> {
        let problems = [
            (self.fenced, "fenced"),
            (!self.reachable, "unreachable"),
            (self.error.is_some(), "not described"),
            (self.damaged_replicas > 0, "damaged"),
        ];
        problems.into_iter().find_map(|(applies, name)| applies.then_some(name))
    }
}

impl Directory {
    pub(super) fn problem(&self) -> Option<&str> {
        match self.watermark_level {
            _ if self.state != "online" => Some(&self.state),
            Level::High | Level::Critical => Some("nearly full"),
            _ => self.full_soon.then_some("filling fast"),
        }
    }
}

impl Partitions {
    /// Counts the at-risk partitions by kind of risk, omitting kinds that no partition has.
    pub(super) fn counts(&self) -> impl Iterator<Item = (usize, Risk)> {
        self.at_risk
            .chunk_by(|a, b| a.risk == b.risk)
            .filter_map(|same| Some((same.len(), same.first()?.risk)))
    }
}

impl Report {
    /// The problems that the brokers report, each once.
    pub(super) fn reported_problems(&self) -> BTreeSet<&String> {
        self.brokers.iter().flat_map(|broker| &broker.problems).collect()
    }

    /// Fills in `problems` and `healthy` from the other fields.
    pub(super) fn assessed(self) -> Self {
        let mut problems = Vec::from_iter(self.quorum.error.iter().map(|error| format!("quorum: {error}")));
        let silent = self.quorum.voters.iter().filter(|voter| !voter.responds);
        problems.extend(silent.map(|voter| format!("controller {} does not respond", voter.id)));
        problems.extend(self.reported_problems().into_iter().cloned());
        for broker in &self.brokers {
            problems.extend(broker.problem().map(|problem| format!("broker {} is {problem}", broker.id)));
            let remote = broker.remote_storage.as_ref().and_then(RemoteStorageReport::problem);
            problems
                .extend(remote.map(|problem| format!("remote storage on broker {}: {problem}", broker.id)));
            problems.extend(broker.directories.iter().filter_map(|directory| {
                let short = directory.inodes.filter(|inodes| inodes.is_short);
                let inodes = short
                    .map(|it| format!(": {} of {} inodes are free", it.free, it.total))
                    .unwrap_or_default();
                Some(format!(
                    "{} on broker {} is {}{inodes}",
                    directory.path.display(),
                    broker.id,
                    directory.problem()?
                ))
            }));
        }
        problems.extend(self.partitions.counts().map(|(count, risk)| format!("partitions {risk}: {count}")));
        problems.extend(
            self.partitions.hidden.iter().map(|cause| format!("partitions are not all known: {cause}")),
        );
        Self { healthy: problems.is_empty(), problems, ..self }
    }
}
