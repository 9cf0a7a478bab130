//! The operator's commands, as in `cli/{removal,rebuild,migrate}` and `pressure/`.

use std::fs;
use std::ops::Range;
use std::path::Path;

use storage::simulation::Task;
use wire::batch::BatchHeader;
use wire::ids::{Offset, TopicId};

use super::Cluster;
use super::disk_faults::segment_files;
use super::node::Replica;
use crate::model::failure::{Checked, fail, require};
use crate::model::machine::{files_below, ready};
use crate::model::sequence::AfterRemoval;

impl Cluster<'_> {
    pub(super) fn delete_records(&mut self, percent: usize) -> Checked<bool> {
        let Some((leader, Replica { log, .. })) = self.leading() else { return Ok(false) };
        let offset = Offset(log.high_watermark().0 * percent as i64 / 100);
        let before = log.start_offset();
        self.oracle.allow_deletion_before(offset.0);
        self.unless_impaired(leader, ready(log.set_start_offset(offset)))?;
        Ok(log.start_offset() > before)
    }

    pub(super) fn delete_oldest_segment(&mut self, node: usize) -> Checked<bool> {
        let Some(Replica { log, .. }) = self.replica(node) else { return Ok(false) };
        let Some(oldest) = self.unless_impaired(node, ready(log.oldest_segment()))?.flatten() else {
            return Ok(false);
        };
        self.oracle.allow_deletion_before(oldest.next_offset.0);
        let deleted = self.unless_impaired(node, ready(log.delete_segments_before(oldest.next_offset)))?;
        Ok(deleted > Some(0))
    }

    pub(super) fn remove_segments(
        &mut self,
        node: usize,
        indexes: Range<usize>,
        then: AfterRemoval,
    ) -> Checked<bool> {
        let Some(replica) = self.quiet_replica(node)? else { return Ok(false) };
        let Replica { manager, log, .. } = &replica;
        let segments = log.local_segments();
        let removed = segments.get(indexes.start..indexes.end.min(segments.len())).unwrap_or_default();
        let Some((first, last)) = removed.first().zip(removed.last()) else { return Ok(false) };
        let offsets = first.offsets.start.0..last.offsets.end.0;

        // Run the file watcher twice. The run before the removal opens the segment files, so that they can be
        // restored from their descriptors. The run after it detects the removal.
        manager.run_task(Task::WatchFiles);
        for segment in removed {
            let name = format!("{:020}.log", segment.offsets.start.0);
            fs::remove_file(replica.partition_directory().join(name)).unwrap();
        }
        manager.run_task(Task::WatchFiles);

        match then {
            AfterRemoval::Restore => drop(ready(manager.restore())),
            AfterRemoval::Confirm => {
                // Without tiering, confirming the removal of the oldest segments advances the log start offset on all
                // replicas, so tell the oracle that those records may be deleted.
                if log.start_offset().0 >= offsets.start && !self.topic.was_tiered() {
                    self.oracle.allow_deletion_before(offsets.end);
                }
                self.harm(node, offsets);
                // Ignore the result: confirming the removal fails if retention has already dropped the segments.
                let name = log.topic_partition();
                let _ = if self.topic.was_tiered() {
                    let copied_end =
                        self.run_remote(node, replica.remote.confirmed_end()).unwrap_or_default();
                    ready(manager.confirm_removal_of_copies(name, copied_end))
                } else {
                    ready(manager.confirm_removal(name))
                };
            }
            AfterRemoval::Restart => {
                self.harm(node, offsets);
                return self.restart_after(node, |_| {});
            }
        }
        manager.run_task(Task::WatchFiles);
        require!(log.detached_reason().is_none(), Refused, "node {node} still lacks files after {then:?}");
        Ok(true)
    }

    /// Turns each replica's log into a stray (unassigned) log, and then adopts it as an operator would.
    pub(super) fn adopt_strays(&mut self, as_new_topic: bool) -> Checked<bool> {
        let mut strays = Vec::new();
        for node in self.node_ids() {
            if self.nodes[node].removed_disk.is_some() || self.quiet_replica(node)?.is_none() {
                return Ok(false);
            }
        }
        let name = self.topic.id.topic_partition.clone();
        for (_, Replica { manager, .. }) in self.running() {
            let earlier: Vec<_> = manager.strays(|_| true).into_iter().map(|stray| stray.path).collect();
            ready(manager.mark_stray(&name)).unwrap();
            let stray = manager.strays(|stray| !earlier.contains(&stray.path)).pop().unwrap();
            ready(manager.stray_end(&stray)).unwrap();
            strays.push((manager, stray));
        }

        // If assigning a new topic id fails, adopt the logs under their original topic id.
        let new_id = TopicId::random();
        let rename =
            |id| strays.iter().all(|(manager, stray)| ready(manager.set_stray_topic_id(stray, id)).is_ok());
        if as_new_topic && rename(new_id) {
            self.topic.id.topic_id = new_id;
        } else if as_new_topic {
            rename(self.topic.id.topic_id);
        }

        for (node, (manager, stray)) in strays.iter().enumerate() {
            let adopted = ready(manager.adopt_stray(stray, &name, self.topic.config()));
            let log = match adopted.map_err(Into::into).and_then(|()| self.open_log(manager)) {
                Ok(log) => log,
                Err(error) => fail!(Refused, "node {node} cannot adopt its stray: {error}"),
            };
            let replica = &mut self.nodes[node].process().replica;
            replica.remote = replica.tier.log(log.clone());
            replica.log = log;
        }
        self.leader = None;
        Ok(true)
    }

    /// Makes the node's files look like a Kafka follower's: each segment is named after its first batch, and there
    /// is no cleaner checkpoint and no `plimsoll.*` file.
    pub(super) fn import_from_kafka(&mut self, node: usize) -> Checked<bool> {
        let Some(replica) = self.quiet_replica(node)? else { return Ok(false) };
        if !self.nodes[node].harmed.is_empty() || self.topic.was_tiered() {
            return Ok(false);
        }
        let directory = replica.partition_directory();
        let cleaner_checkpoint = replica.directory().join("cleaner-offset-checkpoint");
        self.restart_after(node, |_| {
            fs::remove_file(cleaner_checkpoint).unwrap();
            for (path, _) in files_below(&directory) {
                if path.file_name().unwrap().to_str().unwrap().starts_with("plimsoll.") {
                    fs::remove_file(path).unwrap();
                }
            }
            segment_files(&directory).iter().skip(1).for_each(|path| rename_after_first_batch(path));
        })
    }
}

fn rename_after_first_batch(segment: &Path) {
    let Ok(first) = BatchHeader::parse(&fs::read(segment).unwrap()) else { return };
    let renamed = segment.with_file_name(format!("{:020}.log", first.base_offset.0));
    if renamed != segment {
        fs::rename(segment, &renamed).unwrap();
        // Rename the producer snapshot and the transaction index if they exist. Delete the offset and time indexes so
        // that they are rebuilt, because their entries are relative to the old base offset.
        for extension in ["snapshot", "txnindex"] {
            let _ = fs::rename(segment.with_extension(extension), renamed.with_extension(extension));
        }
        for extension in ["index", "timeindex"] {
            fs::remove_file(segment.with_extension(extension)).unwrap();
        }
    }
}
