//! Simulates leader elections, the ISR and the high watermark, mirroring the controller and `replica/role.rs`. There
//! are no unclean elections.

use wire::ids::Offset;

use super::Cluster;
use super::node::Replica;
use crate::model::failure::{Checked, require};
use crate::model::machine::ready;

/// Whether another replica should lead if possible, because this replica's disk is full or its log awaits repair.
fn prefers_to_follow(replica: &Replica) -> bool {
    replica.log.is_saturated() || replica.log.damage().iter().any(|damage| !damage.is_unrepairable)
}

impl Cluster<'_> {
    pub(super) fn elect(&mut self, node: usize) -> Checked<bool> {
        let Some(Replica { log, .. }) = self.replica(node).filter(|_| self.isr.contains(&node)) else {
            return Ok(false);
        };
        let end = log.end_offset().0;
        let followed = self.nodes[node].followed;
        let possible = self.oracle.allowed.committed..=self.oracle.history(followed).end();
        require!(possible.contains(&end), WrongEnd, "node {node} leads with the end {end}, not {possible:?}");

        self.oracle.begin_epoch(followed, end);
        self.unless_impaired(node, ready(log.begin_epoch(self.oracle.epoch)))?;
        self.nodes.iter_mut().for_each(|node| node.fetched = None);
        self.nodes[node].followed = self.oracle.epoch;
        self.nodes[node].process().is_idle = false;
        self.leader = Some(node);
        self.epoch_start = end;
        Ok(true)
    }

    /// Elects a leader if there is none, or if the leader is full or corrupt and a healthy ISR member is running.
    pub(super) fn keep_leader(&mut self) -> Checked {
        let mut candidates = self.running();
        candidates.retain(|(node, _)| self.isr.contains(node));
        let rank =
            |(node, replica): &(usize, Replica)| (prefers_to_follow(replica), Some(*node) != self.leader);
        if let Some((best, _)) = candidates.into_iter().min_by_key(rank)
            && self.leader != Some(best)
        {
            self.elect(best)?;
        }
        self.advance_high_watermark();
        Ok(())
    }

    pub(super) fn shrink_isr(&mut self, node: usize) -> bool {
        self.leader.is_some_and(|leader| leader != node) && self.isr.remove(&node)
    }

    /// Revokes the node's leadership and removes it from the ISR, unless it is the last ISR member.
    pub(super) fn withdraw(&mut self, node: usize) {
        if self.isr.len() > 1 {
            self.isr.remove(&node);
        }
        self.leader.take_if(|leader| *leader == node);
        self.nodes[node].fetched = None;
    }

    /// Notes that a follower has the leader's log up to `offset`.
    pub(super) fn note_fetch(&mut self, node: usize, offset: i64) {
        self.nodes[node].fetched = Some(offset);
        if offset >= self.epoch_start.max(self.oracle.allowed.committed) {
            self.isr.insert(node);
        }
        self.advance_high_watermark();
    }

    pub(super) fn advance_high_watermark(&mut self) {
        let Some((leader, Replica { log, .. })) = self.leading() else { return };
        let reached = |node: &usize| match *node == leader {
            true => Some(log.end_offset().0),
            false => self.nodes[*node].fetched,
        };
        if let Some(offset) = self.isr.iter().map(reached).min().flatten() {
            log.set_high_watermark(log.high_watermark().max(Offset(offset)));
            self.oracle.allowed.committed = self.oracle.allowed.committed.max(offset);
        }
    }
}
