//! Runs after every operation: simulates the controller's reaction, and checks the invariants that need no log
//! read.

use std::collections::BTreeSet;

use storage::State;

use super::Cluster;
use super::node::Replica;
use crate::model::failure::{Checked, fail, require};

impl Cluster<'_> {
    pub(super) fn after_operation(&mut self) -> Checked {
        if let Some(message) = self.machine.panic() {
            fail!(Panic, "{message}");
        }
        self.stop_crashed_nodes();
        self.allow_retention();
        for (node, replica) in self.running() {
            self.observe(node);
            self.check_replica(node, &replica)?;
        }
        self.keep_leader()?;
        if self.stop_crashed_nodes() {
            self.keep_leader()?;
        }
        self.note_lost_offsets();
        Ok(())
    }

    /// Stops the nodes that have crashed. Returns whether there were any.
    fn stop_crashed_nodes(&mut self) -> bool {
        let crashed: Vec<_> = self.node_ids().filter(|node| self.machine.disks(*node).has_died()).collect();
        for node in &crashed {
            self.stop(*node, self.nodes[*node].planned_crash);
        }
        !crashed.is_empty()
    }

    /// Updates the model with the current offset range of a running node's log.
    pub(super) fn observe(&mut self, node: usize) {
        let state = &mut self.nodes[node];
        let log = &state.process().replica.log;
        let local = log.local_start_offset().0..log.end_offset().0;
        state.synced = state.synced.min(local.end);
        state.local = local;
        // Forget the corrupted offsets past the log end, because a truncation has removed them. Keep them if the node
        // crashed, because an interrupted truncation may leave the corrupt batches on disk.
        if !self.machine.disks(node).has_died() {
            state.harmed.split_off(&state.local.end);
        }
    }

    fn check_replica(&mut self, node: usize, Replica { manager, log, .. }: &Replica) -> Checked {
        let start = log.start_offset().0;
        let deletable = self.oracle.allowed.deletable;
        require!(
            self.oracle.may_start_at(start),
            StartTooHigh,
            "node {node} starts at {start}, not by {deletable}"
        );
        self.oracle.allow_deletion_before(start);

        for directory in manager.directories() {
            let is_usable = matches!(directory.state, State::Online | State::Saturated);
            require!(is_usable, Refused, "node {node} has lost a directory: {:?}", directory.reason);
        }

        let state = &mut self.nodes[node];
        for damage in log.damage() {
            let offsets = damage.offsets.start.0..damage.offsets.end.0;
            let mut known = state.harmed.range(offsets.clone()).chain(state.reported.range(offsets.clone()));
            // Reported damage must overlap an injected fault, with one exception. In a compacted log, a damaged range
            // extends over the offset gap up to the next intact batch. If the local log start offset has moved into
            // that gap, the reported range begins there, and the injected fault lies before it.
            let follows_harm = damage.offsets.start == log.local_start_offset()
                && self.oracle.was_compacted
                && state.harmed.range(..offsets.start).next().is_some();
            require!(known.next().is_some() || follows_harm, FalseDamage, "node {node}: {damage}");
            state.reported.extend(offsets);
        }
        Ok(())
    }

    /// Tells the oracle of the damaged offsets that have no intact copy left, on any node or in the store.
    fn note_lost_offsets(&mut self) {
        let mut endangered: BTreeSet<i64> =
            self.nodes.iter().flat_map(|node| &node.harmed).copied().collect();
        let end = self.oracle.current().end();
        endangered.extend((0..end).filter(|offset| self.machine.store().has_damage_at(*offset)));
        if endangered.is_empty() {
            return;
        }

        let remote = self.remote_offsets();
        for offset in endangered.into_iter().filter(|offset| *offset < end && !remote.contains(offset)) {
            let has_copy = self.nodes.iter().any(|node| {
                let may_be_gone = node.has_lost_power && offset >= node.synced;
                let is_intact =
                    node.local.contains(&offset) && !node.harmed.contains(&offset) && !may_be_gone;
                is_intact && self.oracle.agrees_at(node.followed, offset)
            });
            if !has_copy {
                self.oracle.allowed.lost.insert(offset);
            }
        }
    }

    /// The offsets of the leader's log that the store has intact.
    pub(super) fn remote_offsets(&self) -> BTreeSet<i64> {
        let mut segments = self.machine.store().segments(self.topic.id.topic_id);
        segments.retain(|segment| {
            let last = self.oracle.current().get(segment.offsets.end - 1);
            segment.is_intact && last.is_some_and(|entry| entry.epoch.0 == segment.last_epoch)
        });
        segments.into_iter().flat_map(|segment| segment.offsets).collect()
    }
}
