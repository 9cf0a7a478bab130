//! Chooses the replica to move and its target.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use metadata::pressure::keeps_rack_count;
use wire::ids::{BrokerId, DirectoryId, TopicPartition};

/// A replica that could move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) partition: TopicPartition,
    /// The space that the replica needs in the target directory.
    pub(crate) bytes: u64,
    /// The space that it takes now, which is less if it has fallen behind its leader.
    pub(crate) freed_bytes: u64,
    /// The partition's brokers.
    pub(crate) replicas: Vec<BrokerId>,
}

/// A directory that could take replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) broker: BrokerId,
    pub(crate) directory: DirectoryId,
    pub(crate) path: PathBuf,
    pub(crate) total_bytes: u64,
    pub(crate) usable_bytes: u64,
    /// The total size of the replicas that this directory can still accept.
    pub(crate) room_bytes: u64,
    /// The room that it gains when its deleted logs have left the disk.
    pub(crate) returning_bytes: u64,
    /// The broker's other directories that are known to share its free space.
    pub(crate) sharers: Vec<PathBuf>,
}

/// The directories that the replicas of one broker could move to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Targets {
    pub(crate) source: BrokerId,
    pub(crate) directories: Vec<Target>,
    pub(crate) racks: HashMap<BrokerId, String>,
}

impl Targets {
    /// Returns the possible targets for replicas that move out of the source broker's log directory at `path`.
    ///
    /// A target directory with the same capacity as `path` may be on the same filesystem, in which case moving a
    /// replica there frees nothing. Its room is therefore limited to the amount by which its free space exceeds that
    /// of `path`, which is zero on a shared filesystem.
    pub(crate) fn leaving(&self, path: &Path) -> Self {
        let mut targets = self.clone();
        let own = targets.directories.iter().position(|it| it.broker == self.source && it.path == path);
        let Some(own) = own.map(|index| targets.directories.remove(index)) else { return targets };
        for target in targets.directories.iter_mut().filter(|target| target.total_bytes == own.total_bytes) {
            target.room_bytes = target.room_bytes.min(target.usable_bytes.saturating_sub(own.usable_bytes));
        }
        targets
    }

    pub(crate) fn get_mut(&mut self, broker: BrokerId, path: &Path) -> Option<&mut Target> {
        self.directories.iter_mut().find(|it| it.broker == broker && it.path == path)
    }

    /// `target`, and the directories that share its free space.
    pub(crate) fn sharing_mut(&mut self, target: &Target) -> impl Iterator<Item = &mut Target> {
        self.directories.iter_mut().filter(|it| {
            it.broker == target.broker && (it.path == target.path || target.sharers.contains(&it.path))
        })
    }

    /// The targets once their deleted logs have left the disks, or `None` if that adds no room.
    pub(crate) fn after_deletions(&self) -> Option<Self> {
        if self.directories.iter().all(|target| target.returning_bytes == 0) {
            return None;
        }
        let mut later = self.clone();
        for target in &mut later.directories {
            target.room_bytes = target.room_bytes.saturating_add(target.returning_bytes);
            target.usable_bytes = target.usable_bytes.saturating_add(target.returning_bytes);
            target.returning_bytes = 0;
        }
        Some(later)
    }

    /// Picks a target directory with room for `candidate`. Prefers the same broker, to avoid network traffic, and
    /// then the emptiest directory.
    fn best_for(&self, candidate: &Candidate) -> Option<&Target> {
        let fits = |target: &&Target| {
            target.room_bytes >= candidate.bytes && self.may_host(target.broker, candidate)
        };
        self.directories
            .iter()
            .filter(fits)
            .max_by_key(|target| (target.broker == self.source, target.room_bytes))
    }

    /// Whether moving the replica to `broker` keeps the partition on as many brokers and racks as before.
    fn may_host(&self, broker: BrokerId, candidate: &Candidate) -> bool {
        let keeps_racks = keeps_rack_count(&self.racks, &candidate.replicas, self.source, broker);
        broker == self.source || (!candidate.replicas.contains(&broker) && keeps_racks)
    }

    /// Chooses a target for `candidate`, and subtracts the replica's size from that target's `room_bytes`.
    pub(crate) fn reserve(&mut self, candidate: &Candidate) -> Option<Target> {
        let best = self.best_for(candidate)?.clone();
        for target in self.sharing_mut(&best) {
            target.room_bytes = target.room_bytes.saturating_sub(candidate.bytes);
        }
        Some(best)
    }

    /// Picks a replica to move and its target: the smallest that frees `excess_bytes`, or else the largest that
    /// fits.
    pub(super) fn choose<'a>(
        &self,
        candidates: &'a [Candidate],
        excess_bytes: u64,
    ) -> Option<(&'a Candidate, &Target)> {
        let movable = candidates.iter().filter_map(|candidate| Some((candidate, self.best_for(candidate)?)));
        movable.min_by_key(|(it, _)| (it.freed_bytes < excess_bytes, it.freed_bytes.abs_diff(excess_bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(bytes: u64, replicas: &[i32]) -> Candidate {
        let replicas = replicas.iter().copied().map(BrokerId).collect();
        Candidate { partition: TopicPartition::new("t", 0), bytes, freed_bytes: bytes, replicas }
    }

    /// Builds the targets for a move from broker 1. `rooms` lists each target's broker id and available bytes.
    fn targets(rooms: &[(i32, u64)]) -> Targets {
        let target = |(broker, room_bytes): &(i32, u64)| Target {
            broker: BrokerId(*broker),
            directory: DirectoryId::random(),
            room_bytes: *room_bytes,
            ..Target::default()
        };
        Targets {
            source: BrokerId(1),
            directories: rooms.iter().map(target).collect(),
            racks: HashMap::new(),
        }
    }

    #[test]
    fn no_more_is_moved_than_needed_or_than_fits() {
        let candidates = [10, 40, 60, 500].map(|bytes| candidate(bytes, &[1]));
        let chosen = |excess| targets(&[(2, 100)]).choose(&candidates, excess).map(|(it, _)| it.bytes);
        assert_eq!([5, 35, 41, 400].map(chosen), [Some(10), Some(40), Some(60), Some(60)]);
        assert_eq!(targets(&[(2, 9)]).choose(&candidates, 5), None);
    }

    #[test]
    fn the_same_broker_comes_first_and_reserved_room_is_not_used_twice() {
        let mut targets = targets(&[(1, 60), (2, 1000), (3, 70)]);
        let brokers = [(); 3].map(|()| targets.reserve(&candidate(50, &[1, 2])).map(|it| it.broker.0));
        assert_eq!(brokers, [Some(1), Some(3), None], "broker 2 has a replica already");
    }

    #[test]
    fn a_directory_on_the_same_filesystem_is_no_target() {
        let directory = |path: &str, usable_bytes| Target {
            path: path.into(),
            total_bytes: 1000,
            usable_bytes,
            room_bytes: 60,
            ..Target::default()
        };
        let target_with = |usable_bytes| {
            let directories = vec![directory("/a", 140), directory("/b", usable_bytes)];
            let targets = Targets { directories, ..Targets::default() };
            targets.leaving(Path::new("/a")).reserve(&candidate(50, &[0])).map(|target| target.path)
        };
        assert_eq!([140, 190].map(target_with), [None, Some("/b".into())]);
    }

    #[test]
    fn a_partition_stays_in_as_many_racks() {
        let mut targets = targets(&[(3, 1000), (4, 100)]);
        targets.racks =
            [(1, "a"), (2, "b"), (3, "b"), (4, "a")].map(|(id, rack)| (BrokerId(id), rack.into())).into();
        assert_eq!(targets.reserve(&candidate(50, &[1, 2])).unwrap().broker, BrokerId(4));
        assert_eq!(targets.reserve(&candidate(50, &[1])).unwrap().broker, BrokerId(3));
    }
}
