//! The final phase of a test run: clears all faults, then checks that every replica rejoins and serves the whole
//! log.

use super::Cluster;
use super::fetch::FETCH_BYTES;
use super::produce::PRODUCERS;
use crate::model::coverage::Coverage;
use crate::model::failure::{Checked, require};
use crate::model::sequence::{Batch, Shutdown, StoreState};

/// The number of repair passes over all replicas. Repairing one replica can enable the repair of another.
const REPAIR_ROUNDS: usize = 3;

type Stage<'a> = (&'static str, fn(&mut Cluster<'a>) -> Checked);

impl<'a> Cluster<'a> {
    pub(super) fn settle(&mut self, coverage: &Coverage) -> Checked {
        let stages: [Stage<'a>; 8] = [
            ("the faults end", Self::end_faults),
            ("all replicas are read", Self::consume_all),
            ("damage is repaired", Self::repair_all),
            ("the rest is dropped", Self::drop_the_rest),
            ("the followers rejoin", Self::rejoin),
            ("tombstones expire", Self::expire_tombstones),
            ("all replicas are read", Self::consume_all),
            ("each replica leads after a restart", Self::lead_after_restart),
        ];
        for (name, stage) in stages {
            let result = stage(self).and_then(|()| self.after_operation());
            coverage.trace(&name, || self.describe());
            result?;
        }
        Ok(())
    }

    fn end_faults(&mut self) -> Checked {
        self.machine.store().set_state(StoreState::Working);
        // Advance the clock by the maximum upload backoff, so that failed uploads can be retried at once.
        self.machine.advance(30_000);
        self.allow_retention();
        for node in self.node_ids() {
            self.machine.disks(node).revive();
            self.free_disk(node);
            self.start(node)?;
            self.free_disk(node);
            self.finish_work(node)?;
        }
        Ok(())
    }

    fn consume_all(&mut self) -> Checked {
        self.node_ids().try_for_each(|node| self.consume(node, FETCH_BYTES).map(drop))
    }

    fn repair_all(&mut self) -> Checked {
        for _ in 0..REPAIR_ROUNDS {
            self.catch_up()?;
            let mut has_damage = false;
            for node in self.node_ids() {
                if !self.nodes[node].harmed.is_empty() {
                    self.scrub(node);
                }
                has_damage |= self.repair(node, false)?;
            }
            self.after_operation()?;
            if !has_damage {
                break;
            }
        }
        Ok(())
    }

    fn drop_the_rest(&mut self) -> Checked {
        let was_corrupted =
            self.nodes.iter().any(|node| node.was_corrupted) || self.machine.store().has_damage();
        for (node, replica) in self.running() {
            let is_fine = was_corrupted || !replica.log.has_holes();
            require!(is_fine, OperatorNeeded, "node {node}: {}", replica.log.damage()[0]);
            self.drop_damaged(node, true)?;
            require!(!replica.log.has_holes(), NoProgress, "node {node} keeps {}", replica.log.damage()[0]);
        }
        Ok(())
    }

    fn rejoin(&mut self) -> Checked {
        let (leader, _) = self.leading().unwrap();
        self.tier(leader, false, None)?;
        self.catch_up()?;
        for producer in 0..PRODUCERS {
            self.end_transaction(producer)?;
        }
        self.catch_up()?;

        for node in self.node_ids().filter(|node| *node != leader) {
            self.tier(node, false, None)?;
        }

        // Allow followers to lag if remote storage is corrupt, because they cannot rebuild state from a corrupt
        // segment.
        let may_stay_behind = self.machine.store().has_damage();
        for node in self.node_ids().filter(|node| *node != leader && !may_stay_behind) {
            let has_all = self.nodes[node].fetched == Some(self.oracle.current().end());
            require!(has_all, NoProgress, "node {node} does not rejoin: {}", self.nodes[node].describe());
        }
        Ok(())
    }

    /// Advances the clock and compacts until all tombstones are removed. If compaction wrongly kept a value that a
    /// tombstone deleted, consumers now see that value as current, and the final check fails.
    fn expire_tombstones(&mut self) -> Checked {
        if !self.topic.config().compact {
            return Ok(());
        }
        // Use batches that nearly fill a segment to force a roll, because only closed segments are compacted.
        let value_bytes = Some(self.setup.segment_bytes as usize - 80);
        let batch = Batch { producer: 0, key: 100, count: 1, value_bytes, commits: true, acks_all: true };
        for _ in 0..2 {
            self.produce(batch)?;
            self.wait(true)?;
            for node in self.node_ids() {
                self.compact(node, None);
            }
        }
        Ok(())
    }

    /// Kills, restarts and elects each in-sync replica, to check that it rebuilds its state from its files.
    fn lead_after_restart(&mut self) -> Checked {
        for node in self.isr.clone() {
            self.stop(node, Shutdown::Kill);
            self.start(node)?;
            self.after_operation()?;
            self.catch_up()?;
            if self.elect(node)? {
                self.catch_up()?;
                self.consume(node, FETCH_BYTES)?;
                (1..PRODUCERS).try_for_each(|producer| self.retry(producer).map(drop))?;
            }
        }
        Ok(())
    }
}
