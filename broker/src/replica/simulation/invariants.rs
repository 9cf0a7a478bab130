//! The invariants that the replication simulation checks after every step.

use wire::ids::{BrokerId, Offset};

use super::World;

impl World {
    pub(super) fn has(&self, id: i32, at: usize, record: u64) -> bool {
        self.brokers[&id].log.records.get(at).is_some_and(|found| found.1 == record)
    }

    pub(super) fn has_all(&self, id: i32) -> bool {
        self.acknowledged.iter().all(|(at, record)| self.has(id, *at, *record))
    }

    /// Acknowledges the records that their leader has committed.
    pub(super) fn acknowledge(&mut self) {
        for (id, epoch, at, record) in std::mem::take(&mut self.produced) {
            let Some(leader) = self.brokers[&id].role.leadership().filter(|it| it.epoch() == epoch) else {
                continue;
            };
            if leader.high_watermark() > Offset(at as i64) {
                self.trace(format_args!("broker {id} acknowledges offset {at} in epoch {epoch}"));
                let other = self.acknowledged.insert(at, record);
                assert_eq!(other, None, "two records were acknowledged at offset {at}");
            } else {
                self.produced.push((id, epoch, at, record));
            }
        }
    }

    pub(super) fn check(&mut self) {
        let partition = self.partition();
        let is_kept = partition.replicas.iter().any(|id| self.has_all(id.0));
        assert!(is_kept, "no replica has every acknowledged record");
        assert!(partition.leader.is_none_or(|leader| partition.isr.contains(&leader)));
        // Every ISR and ELR member must have all acknowledged records. Skip brokers that are down or still starting:
        // they may have lost records, but the controller cannot know that until they have restarted.
        for (set, members) in [("ISR", &partition.isr), ("ELR", &partition.eligible)] {
            for BrokerId(id) in members.iter().filter(|id| self.brokers[&id.0].is_ready) {
                assert!(self.has_all(*id), "broker {id} is in the {set}, and lacks acknowledged records");
            }
        }
        // Check that every in-sync replica has the records below the leader's high watermark, which consumers can
        // read.
        let leader = partition.leader.and_then(|id| Some((id.0, self.brokers[&id.0].role.leadership()?)));
        if let Some((id, leader)) = leader.filter(|(_, it)| it.epoch() == partition.leader_epoch) {
            let exposed = &self.brokers[&id].log.records[..leader.high_watermark().0 as usize];
            for BrokerId(other) in partition.isr.iter().filter(|other| self.brokers[&other.0].is_ready) {
                let is_held = self.brokers[other].log.records.starts_with(exposed);
                assert!(is_held, "broker {id} exposes records that broker {other} in the ISR lacks");
            }
        }
        let is_in_sync = |id: &i32| self.brokers[id].is_ready && partition.isr.contains(&BrokerId(*id));
        self.lost_power = self.lost_power.filter(|id| !is_in_sync(id));
    }

    pub(super) fn has_converged(&self) -> bool {
        let partition = self.partition();
        let Some(leader) = partition.leader else { return false };
        let log = |id: &BrokerId| &self.brokers[&id.0].log.records;
        !partition.is_reassigning()
            && partition.replicas.iter().all(|id| partition.isr.contains(id) && log(id) == log(&leader))
    }
}
