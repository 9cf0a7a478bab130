//! Injects disk faults: corrupts a node's files, and removes and restores its log directories.

use std::fs;
use std::path::{Path, PathBuf};

use storage::simulation::Task;
use wire::batch::{Batches, HEADER_BYTES};

use super::Cluster;
use super::node::{RemovedDisk, Replica};
use crate::model::failure::{Checked, require};
use crate::model::machine::{files_below, overwrite, ready};
use crate::model::oracle::Allowances;

/// The segment files of a partition directory, by offset.
pub(super) fn segment_files(directory: &Path) -> Vec<PathBuf> {
    let paths = files_below(directory).into_iter().map(|(path, _)| path);
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "log")).collect()
}

impl Cluster<'_> {
    /// Finishes the node's background work, syncs its log and returns its replica. Returns `None` if the node is
    /// stopped or has a disk fault.
    pub(super) fn quiet_replica(&mut self, node: usize) -> Checked<Option<Replica>> {
        let Some(replica) = self.replica(node).filter(|_| self.machine.disks(node).is_reliable()) else {
            return Ok(None);
        };
        self.finish_work(node)?;
        Ok(self.checkpoint(node)?.then_some(replica))
    }

    /// Damages a batch that is synced and checkpointed, so that it cannot be taken for a torn write.
    pub(super) fn corrupt_batch(&mut self, node: usize, choice: usize, zeroes: bool) -> Checked<bool> {
        let Some(replica) = self.replica(node) else { return Ok(false) };
        if !self.checkpoint(node)? {
            return Ok(false);
        }
        let mut intact = Vec::new();
        for path in segment_files(&replica.partition_directory()) {
            let mut position = 0;
            for batch in Batches::new(fs::read(&path).unwrap().into()).map_while(Result::ok) {
                let next_position = position + batch.bytes.len();
                intact.extend(batch.verify_crc().is_ok().then(|| (path.clone(), position, batch)));
                position = next_position;
            }
        }
        let Some((path, position, batch)) = intact.get(choice * intact.len() / 100) else { return Ok(false) };

        if zeroes {
            overwrite(path, *position as u64, &vec![0; batch.bytes.len()]);
        } else {
            // Flip a bit in the range that the CRC covers, which starts at the attributes field.
            let checked = HEADER_BYTES - 40..batch.bytes.len();
            let at = checked.start + choice % checked.len();
            overwrite(path, (position + at) as u64, &[batch.bytes[at] ^ 0x10]);
        }
        self.harm(node, batch.header.base_offset.0..batch.header.next_offset().0);
        Ok(true)
    }

    pub(super) fn harm(&mut self, node: usize, offsets: std::ops::Range<i64>) {
        self.nodes[node].harmed.extend(offsets);
        self.nodes[node].was_corrupted = true;
    }

    /// Removes a file that can be rebuilt from the batches, such as an index. Producer snapshots and
    /// `leader-epoch-checkpoint` are candidates only if the local log is intact and starts at offset 0, because
    /// rebuilding them needs every batch.
    pub(super) fn remove_derived_file(&mut self, node: usize, choice: usize) -> Checked<bool> {
        let Some(replica) = self.quiet_replica(node)? else { return Ok(false) };
        let is_complete = self.nodes[node].harmed.is_empty() && replica.log.local_start_offset().0 == 0;
        let mut endings = vec![".index", ".timeindex", ".txnindex"];
        endings.extend([".snapshot", "leader-epoch-checkpoint"].iter().filter(|_| is_complete));

        let mut files = files_below(&replica.partition_directory());
        files.retain(|(path, _)| endings.iter().any(|ending| path.to_str().unwrap().ends_with(ending)));
        let Some((path, _)) = files.get(choice * files.len() / 100) else { return Ok(false) };
        self.restart_after(node, |_| fs::remove_file(path).unwrap())
    }

    /// Takes the log directory that holds the replica out of `log.dirs`. The replica then starts with an empty log in
    /// the node's other log directory.
    pub(super) fn remove_disk(&mut self, node: usize) -> Checked<bool> {
        let is_sole = self.setup.replicas == 1;
        let is_needed = if is_sole { self.topic.was_tiered() } else { self.isr.iter().eq([&node]) };
        if is_needed || self.nodes[node].removed_disk.is_some() {
            return Ok(false);
        }
        let Some(replica) = self.quiet_replica(node)? else { return Ok(false) };

        let directory = replica.directory();
        self.restart_after(node, |cluster| {
            let allowed = cluster.oracle.allowed.clone();
            if is_sole {
                cluster.oracle.allowed = Allowances::default();
            }
            let node = &mut cluster.nodes[node];
            node.directories.retain(|other| *other != directory);
            node.synced = 0;
            node.removed_disk = Some(RemovedDisk {
                directory,
                followed: std::mem::replace(&mut node.followed, wire::ids::LeaderEpoch::NONE),
                harmed: std::mem::take(&mut node.harmed),
                reported: std::mem::take(&mut node.reported),
                allowed,
            });
        })
    }

    /// Puts the removed log directory back. The node then has two logs of the partition, and may serve either.
    pub(super) fn return_disk(&mut self, node: usize) -> Checked<bool> {
        let is_sole = self.setup.replicas == 1;
        if self.nodes[node].removed_disk.is_none() || !is_sole && self.isr.iter().eq([&node]) {
            return Ok(false);
        }
        if self.quiet_replica(node)?.is_none() {
            return Ok(false);
        }
        let removed = self.nodes[node].removed_disk.take().unwrap();
        self.restart_after(node, |cluster| {
            cluster.nodes[node].directories.push(removed.directory.clone());
            cluster.nodes[node].directories.sort();
        })?;

        let replica = self.replica(node).unwrap();
        let mut unused = removed.allowed;
        if replica.directory() == removed.directory {
            let state = &mut self.nodes[node];
            (state.followed, state.harmed, state.reported) =
                (removed.followed, removed.harmed, removed.reported);
            if is_sole {
                std::mem::swap(&mut self.oracle.allowed, &mut unused);
            }
        }

        replica.manager.run_task(Task::Maintenance);
        let strays = replica.manager.strays(|_| true);
        let has_only_copies =
            is_sole && (unused.deletable..unused.committed).any(|offset| !unused.lost.contains(&offset));
        let is_kept = strays.iter().any(|stray| stray.has_records);
        require!(!has_only_copies || is_kept, RecordMissing, "one of the node's two logs was deleted");
        strays.iter().for_each(|stray| ready(replica.manager.delete_stray(stray)).unwrap());
        Ok(true)
    }
}
