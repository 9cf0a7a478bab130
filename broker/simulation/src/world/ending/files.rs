//! Checks every replica's segments while the nodes are stopped.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::check::records::{self, Partition, Read};
use crate::check::{Kind, report};
use crate::os::{self, clock};
use crate::plan::NodeId;
use crate::world::World;

impl World {
    /// `ranges` has the offsets that each partition's leader has served last.
    pub(super) fn check_files(&self, ranges: &BTreeMap<Partition, Range<i64>>) {
        self.sabotage_files();
        for (partition, range) in ranges {
            let assignment =
                self.view.borrow().partition(&self.plan.topics[partition.0].name, partition.1).cloned();
            for node in assignment.into_iter().flat_map(|assignment| assignment.replicas) {
                if self.check_replica(node, *partition, range).is_none() {
                    report(Kind::ReplicasDiffer, format!("node {node} has no log of {partition:?}"));
                }
            }
        }
        for node in &self.plan.cluster.brokers {
            let mut entries = self.log_directory_entries(*node);
            entries.retain(|id, _| !self.health.borrow().abandoned_copies.contains(id));
            if let Some(stray) = entries.into_values().find(|name| name.ends_with("-stray"))
                && !self.health.borrow().may_have_strays
            {
                report(
                    Kind::Stray,
                    format!("node {node} has {stray:.20}…{}", &stray[stray.len().saturating_sub(45)..]),
                );
            }
        }
    }

    fn check_replica(&self, node: NodeId, partition: Partition, served: &Range<i64>) -> Option<()> {
        let topic = &self.plan.topics[partition.0];
        let (disk, path) = self.find_log(node, &topic.name, partition.1)?;
        let segments = os::with(|kernel| {
            let disk = &kernel.disks[disk];
            let read = |name: String| {
                let base: i64 = name.strip_suffix(".log")?.parse().ok()?;
                Some((base, disk.inode(disk.find(&format!("{path}/{name}")).ok()?).content.to_vec()))
            };
            Vec::from_iter(disk.list(&path).into_iter().filter_map(read))
        });
        let source = &format!("the files of node {node}");
        let start = served.start.max(segments.first()?.0);
        let (mut entries, mut end) = (Vec::new(), start);
        let mut records = self.records.borrow_mut();
        let may_be_damaged = {
            let health = self.health.borrow();
            health.corrupted.contains(&node) || health.torn.contains(&node)
        };
        for (base, bytes) in segments {
            let mut bytes = Bytes::from(bytes);
            // Damage below the log's start is never repaired. Every record from the start on is still checked.
            if may_be_damaged && base < served.start {
                bytes = records::without_batches_below(bytes, served);
            }
            match records::decode(bytes, end.max(base), None, &records.sent) {
                Ok((found, found_end)) => {
                    entries.extend(found);
                    end = found_end;
                }
                Err(error) => report(Kind::RecordChanged, format!("{source} have for {partition:?} {error}")),
            }
        }
        // A coordinator may still have aborted a transaction that had no record here.
        if end < served.end
            || entries.iter().any(|entry| entry.offset >= served.end && entry.record.is_some())
        {
            report(
                Kind::ReplicasDiffer,
                format!("{source} have {partition:?} up to {end}, and the leader has served {served:?}"),
            );
        }
        let read =
            Read { partition, source, asked_ms: clock::now_ms(), range: start..end, entries: &entries };
        records.on_read(&read);
        records.on_whole_log(&read);
        if !self.plan.cluster.is_tiered {
            records.on_start(partition, source, start);
        }
        Some(())
    }
}
