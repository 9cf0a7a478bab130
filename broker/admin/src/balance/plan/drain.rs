//! Plans a drain by choosing a new log directory for every replica on the drained brokers or directory.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;

use wire::ids::{BrokerId, TopicPartition};

use super::{Draft, Obstacle, Slot};
use crate::balance::layout::{Directory, DirectoryIndex, Replica};

impl Draft<'_> {
    /// Plans the drain, and returns the partitions with a replica that cannot be moved away.
    pub(super) fn drain(
        &mut self,
        brokers: &BTreeSet<BrokerId>,
        path: Option<&str>,
        keeps_racks: bool,
    ) -> Vec<(TopicPartition, Obstacle)> {
        let is_drained = |directory: &Directory| {
            brokers.contains(&directory.broker)
                && path.is_none_or(|path| Path::new(path) == Path::new(&directory.path))
        };
        for directory in self.layout.directories.iter_mut().filter(|directory| is_drained(directory)) {
            directory.is_closed = true;
        }

        let directories = &self.original.directories;
        let must_leave = |replica: Replica| match replica.directory {
            Some(index) => is_drained(&directories[index]),
            // No directory lists a replica whose log is not open, so it may be in the drained one.
            None => brokers.contains(&replica.broker),
        };
        let mut leaving: Vec<_> = self.slots().filter(|slot| must_leave(self.replica(*slot))).collect();
        // Place the largest replicas first, because they are the hardest to fit.
        leaving.sort_by_key(|slot| Reverse(self.bytes(*slot)));

        let targets = self.open_directories();
        let mut obstacles = Vec::new();
        for slot in leaving {
            let Replica { broker, directory } = self.replica(slot);
            let mut offline = directories.iter().filter(|it| it.broker == broker && it.is_offline);
            let is_unlocated = path.is_some() && directory.is_none() && !offline.clone().any(is_drained);
            // It may be in any directory of a broker that is down, or in one that is offline and not to be emptied. Or
            // it has no other replica to be copied from.
            let is_down = directories.iter().all(|it| it.broker != broker);
            let leader = self.layout.partitions[slot.0].leader;
            if is_unlocated
                && (is_down || offline.next().is_some() || leader.is_none_or(|leader| leader == broker))
            {
                obstacles.push((self.layout.partitions[slot.0].name.clone(), Obstacle::NotOpen));
                continue;
            }

            let stays_cordoned =
                |it: &Replica| self.layout.cordoned.contains(&it.broker) && !brokers.contains(&it.broker);
            let is_blocked = self.layout.partitions[slot.0].replicas.iter().any(stays_cordoned);
            let target = match self.best_target(slot, &targets, true) {
                Ok(target) if is_blocked && directories[target].broker != broker => Err(Obstacle::Cordoned),
                Err(Obstacle::Racks | Obstacle::NoRoom) if !keeps_racks => {
                    self.best_target(slot, &targets, false)
                }
                target => target,
            };
            match target {
                Ok(target) => self.apply(slot, target),
                Err(obstacle) => obstacles.push((self.layout.partitions[slot.0].name.clone(), obstacle)),
            }
        }
        obstacles
    }

    /// Chooses a replica's target directory. Prefers the same broker, which avoids network traffic, and otherwise
    /// takes the emptiest directory.
    fn best_target(
        &self,
        slot: Slot,
        targets: &[DirectoryIndex],
        keeps_racks: bool,
    ) -> Result<DirectoryIndex, Obstacle> {
        let partition = &self.layout.partitions[slot.0];
        if partition.is_moving {
            return Err(Obstacle::Moving);
        }
        if partition.leader.is_none() {
            return Err(Obstacle::NoLeader);
        }

        let cost = |target: DirectoryIndex| {
            let usage = self.usage[target];
            let is_small = partition.bytes <= self.small_bytes;
            let amount =
                if is_small { usage.replicas as f64 + 1.0 } else { (usage.bytes + partition.bytes) as f64 };
            (
                self.layout.directories[target].broker != self.replica(slot).broker,
                amount / self.capacity(target),
            )
        };
        let mut best = None;
        let mut obstacle = Obstacle::NoBroker;
        for target in targets.iter().copied() {
            match self.check(slot, target, keeps_racks) {
                Ok(()) if best.is_none_or(|best| cost(target) < cost(best)) => best = Some(target),
                Ok(()) | Err(Obstacle::NoBroker) => {}
                Err(Obstacle::Racks) if obstacle == Obstacle::NoRoom => {}
                Err(other) => obstacle = other,
            }
        }
        best.ok_or(obstacle)
    }
}
