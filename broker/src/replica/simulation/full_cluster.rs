//! The liveness check for full disks: once all other faults end, the partition must be available again.

use std::time::Duration;

use metadata::image::ConfigResource;
use rand::RngExt as _;
use wire::ids::{BrokerId, Offset};
use wire::records::metadata::ConfigRecord;

use super::broker::Disk;
use super::{BROKERS, LAG_MAX, MIN_ISR, World};
use crate::replica::role::Event;

const ROUNDS_MAX: usize = 300;

impl World {
    /// Fills most or all disks. Then checks that every acknowledged record becomes readable, that a coordinator's
    /// write is committed, and that a healthy in-sync replica leads if there is one.
    pub(super) fn serve_while_full(&mut self) {
        let is_everywhere = self.random.random_bool(0.6);
        for id in 1..=BROKERS {
            // Fill only disks that already have the log, because it could not be created on a full disk.
            let is_full = self.brokers[&id].has_log && (is_everywhere || self.random.random_bool(0.6));
            self.trace(format_args!("broker {id} ends full: {is_full}"));
            let broker = self.broker(id);
            broker.disk = if is_full { Disk::Saturated } else { Disk::Online };
            (broker.reserve, broker.has_stale_metadata) = (usize::MAX, false);
        }
        self.cut_off = None;
        self.agree_on_min_isr();
        self.run_until("the partition is not readable", Self::is_readable);
        let acknowledged = self.acknowledged.len();
        self.run_until("no marker is committed", |world| {
            (1..=BROKERS).for_each(|id| world.produce(id, true));
            world.acknowledged.len() > acknowledged
        });
        let mut calm_rounds = 0;
        self.run_until("the leader keeps changing, or is not the healthy replica", {
            let mut versions = 0;
            move |world| {
                let is_calm = std::mem::replace(&mut versions, world.versions.len()) == world.versions.len();
                calm_rounds = if is_calm { calm_rounds + 1 } else { 0 };
                calm_rounds > 3 && world.is_readable() && world.has_best_leader()
            }
        });
    }

    /// Makes all brokers use the same `min.insync.replicas`. A replica on a full disk uses its broker's value to
    /// decide whether to stay online, so differing values can block commits, though they lose no records.
    fn agree_on_min_isr(&mut self) {
        self.brokers.values_mut().for_each(|broker| broker.static_min_isr = 1);
        self.decide(|draft| {
            let own = |id: i32| {
                draft.image().config(&ConfigResource::Broker(Some(BrokerId(id))), MIN_ISR).is_some()
            };
            for id in (1..=BROKERS).filter(|id| own(*id)).collect::<Vec<_>>() {
                let resource_name = id.to_string();
                let name = MIN_ISR.to_owned();
                draft.push(ConfigRecord { resource_type: 4, resource_name, name, value: None });
            }
        });
    }

    fn run_until(&mut self, failure: &str, mut is_done: impl FnMut(&mut Self) -> bool) {
        for _ in 0..ROUNDS_MAX {
            self.now += Duration::from_millis(500);
            for id in 1..=BROKERS {
                if !self.brokers[&id].is_alive {
                    self.start(id);
                }
                self.step(id, Event::Ticked { now: self.instant(), lag_max: LAG_MAX });
            }
            self.round();
            self.check();
            if is_done(self) {
                return;
            }
        }
        panic!("{failure} on full disks: {:?}\n{:?}", self.partition(), self.brokers);
    }

    fn is_readable(&mut self) -> bool {
        let leader = self.partition().leader.and_then(|id| self.brokers[&id.0].role.leadership());
        let last = self.acknowledged.last_key_value().map_or(-1, |(at, _)| *at as i64);
        leader.is_some_and(|leader| leader.knows_committed() && leader.high_watermark() > Offset(last))
    }

    fn has_best_leader(&self) -> bool {
        let is_healthy = |id: &BrokerId| self.brokers[&id.0].disk == Disk::Online;
        let partition = self.partition();
        partition.leader.as_ref().is_some_and(is_healthy) || !partition.isr.iter().any(is_healthy)
    }
}
