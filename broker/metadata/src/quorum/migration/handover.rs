//! Chooses the metadata log to migrate, and writes it in the target's format: Plimsoll's or Apache Kafka's.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;

use uuid::Uuid;
use wire::ids::{BrokerId, LeaderEpoch, Offset};
use wire::records::metadata::MetadataRecord;

use super::seed::{Footprint, Seed};
use super::staging::replace_files;
use super::{MigrationError, Owner, SavedLog, kafka_log, kafka_state, list};
use crate::features::METADATA_VERSION;
use crate::image::MetadataImage;
use crate::quorum::voter_records::control_records;
use crate::quorum::{Folder, Snapshot, SnapshotId, Voter};

/// How much a migration raises the quorum epoch when a voter's log is unavailable. Brokers ignore a leader with a
/// lower epoch than they have seen, so the new epoch must exceed the missing voter's. This value allows for one
/// election per second for a day.
const LOST_VOTER_EPOCHS: i32 = 100_000;

/// The metadata from which every voter starts after a migration. It is chosen deterministically from the voters'
/// logs, so all nodes get the same result.
#[derive(Debug)]
pub struct Handover {
    source: BrokerId,
    id: SnapshotId,
    quorum_epoch: i32,
    voters: BTreeMap<BrokerId, Voter>,
    /// The directory ids of the voters whose logs were saved.
    directories: BTreeMap<BrokerId, Uuid>,
    image: MetadataImage,
}

impl Handover {
    /// Chooses the most up-to-date log, as a Raft election would. `logs` must include the log of every voter that is
    /// not listed in `lost`.
    ///
    /// # Errors
    /// When the logs do not belong together, or are too few to hold all committed metadata.
    pub fn choose(logs: &[SavedLog], lost: &BTreeSet<BrokerId>) -> Result<Self, MigrationError> {
        let newest =
            logs.iter().max_by_key(|log| (log.position, log.node_id())).ok_or(MigrationError::Empty)?;
        let mut by_node = BTreeMap::new();
        for log in logs {
            check_pair(newest, log)?;
            if by_node.insert(log.node_id(), log).is_some_and(|other| other != log) {
                let reason = format!(
                    "two logs of controller {} differ, so it has run since one was saved",
                    log.node_id()
                );
                return Err(MigrationError::Mismatch(reason));
            }
        }

        let mut handover = Self::of(newest);
        if handover.image.feature(METADATA_VERSION) == 0 {
            return Err(MigrationError::Empty);
        }

        let (present, absent): (Vec<_>, Vec<_>) =
            handover.voters.keys().copied().partition(|id| by_node.contains_key(id));
        let missing: Vec<_> = absent.iter().copied().filter(|id| !lost.contains(id)).collect();
        if !missing.is_empty() {
            return Err(MigrationError::Missing(missing));
        }
        if present.len() <= absent.len() {
            return Err(MigrationError::Minority(by_node.into_keys().collect()));
        }

        let seen = logs.iter().map(|log| log.quorum_epoch).max().unwrap_or_default();
        handover.quorum_epoch = seen.saturating_add(if absent.is_empty() { 1 } else { LOST_VOTER_EPOCHS });
        handover.directories = by_node.iter().map(|(id, log)| (*id, log.directory_id)).collect();
        Ok(handover)
    }

    /// The space that an import of `log` would need.
    #[must_use]
    pub fn footprint_of(log: &SavedLog) -> Footprint {
        Self::of(log).footprint()
    }

    fn of(log: &SavedLog) -> Self {
        // Give the snapshot an offset and an epoch one past the end of the old log. Every broker then finds itself
        // behind and loads the snapshot, which also discards any unfinished metadata transaction that the broker was
        // replaying.
        let id = SnapshotId {
            end: Offset(log.end_offset.saturating_add(1)),
            epoch: LeaderEpoch(log.last_epoch.saturating_add(1)),
        };
        let source = log.node_id();
        let quorum_epoch = log.quorum_epoch;
        Self {
            source,
            id,
            quorum_epoch,
            voters: log.voters(),
            directories: BTreeMap::new(),
            image: log.image(),
        }
    }

    /// The controller whose log was chosen.
    #[must_use]
    pub const fn source(&self) -> BrokerId {
        self.source
    }

    /// The offset and epoch at which the log continues.
    #[must_use]
    pub const fn id(&self) -> SnapshotId {
        self.id
    }

    /// The voters of the new quorum.
    #[must_use]
    pub const fn voters(&self) -> &BTreeMap<BrokerId, Voter> {
        &self.voters
    }

    /// The metadata.
    #[must_use]
    pub const fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// Changes the metadata before it is written.
    pub fn apply(&mut self, record: MetadataRecord) {
        self.image.apply(record);
    }

    fn seed(&self) -> Seed<'_> {
        let records = control_records(self.voters.iter().map(|(id, voter)| (*id, voter)));
        let snapshot = Snapshot::new(self.id, &self.image, &records, 0);
        Seed { snapshot, voters: &self.voters, term: self.quorum_epoch }
    }

    /// The space that [`Self::import`] needs.
    #[must_use]
    pub fn footprint(&self) -> Footprint {
        self.seed().footprint()
    }

    /// Replaces the files in `folder` with Plimsoll's Raft files, preallocating at least `file_bytes` for each
    /// log and snapshot file. Returns the subdirectory to which the old files were moved.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub fn import(&self, folder: &Folder, file_bytes: u64) -> Result<PathBuf, MigrationError> {
        replace_files(folder, Owner::Plimsoll, |staged| self.seed().write(staged, file_bytes))
    }

    /// Builds the names and contents of the files that an Apache Kafka controller needs to start with this
    /// metadata. `static_voters` is empty for a dynamic quorum.
    ///
    /// # Errors
    /// When the voters cannot be expressed in that kind of quorum.
    pub fn kafka_files(
        &self,
        static_voters: &BTreeSet<BrokerId>,
    ) -> Result<Vec<(String, Vec<u8>)>, MigrationError> {
        let records = if static_voters.is_empty() {
            let voters = self.identified_voters()?;
            control_records(voters.iter().map(|(id, voter)| (*id, voter))).to_vec()
        } else if self.voters.keys().eq(static_voters) {
            Vec::new()
        } else {
            let actual = list(self.voters.keys());
            let configured = list(static_voters);
            let reason = format!("the voters are {actual}, but controller.quorum.voters has {configured}");
            return Err(MigrationError::Mismatch(reason));
        };
        let snapshot = Snapshot::new(self.id, &self.image.for_kafka(), &records, 0);
        Ok(vec![
            (kafka_log::snapshot_name(self.id), snapshot.bytes.into()),
            (kafka_state::FILE.to_owned(), kafka_state::encode(self.quorum_epoch, static_voters).into()),
        ])
    }

    /// Replaces the files in `folder` by [`Self::kafka_files`]. Returns the subdirectory that keeps the
    /// old files.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub fn export(folder: &Folder, files: &[(String, Vec<u8>)]) -> Result<PathBuf, MigrationError> {
        replace_files(folder, Owner::Kafka, |staged| {
            files.iter().try_for_each(|(name, content)| {
                let mut file = File::create(staged.directory().join(name))?;
                file.write_all(content)?;
                file.sync_all()
            })
        })
    }

    /// The voters with their directory ids filled in. Kafka's dynamic quorum requires the ids, but voters from a
    /// static quorum have none.
    fn identified_voters(&self) -> Result<BTreeMap<BrokerId, Voter>, MigrationError> {
        let identify = |(id, voter): (&BrokerId, &Voter)| {
            let known = [Some(&voter.directory), self.directories.get(id)];
            let directory = known.into_iter().flatten().find(|directory| !directory.is_nil());
            let unknown = || MigrationError::Mismatch(format!("the directory id of voter {id} is unknown"));
            Ok((*id, Voter { directory: *directory.ok_or_else(unknown)?, ..voter.clone() }))
        };
        self.voters.iter().map(identify).collect()
    }
}

fn check_pair(one: &SavedLog, other: &SavedLog) -> Result<(), MigrationError> {
    let first = one.node_id();
    let second = other.node_id();
    let reason = if one.cluster_id != other.cluster_id {
        format!("controller {first} is in cluster {}, and {second} in {}", one.cluster_id, other.cluster_id)
    } else if one.owner != other.owner {
        format!(
            "that of controller {first} is {}'s, and that of {second} is {}'s. Use files that were all saved \
             before this move began",
            one.owner, other.owner
        )
    } else {
        return Ok(());
    };
    Err(MigrationError::Mismatch(reason))
}
