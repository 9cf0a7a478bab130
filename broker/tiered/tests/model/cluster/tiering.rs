//! Runs tiered storage maintenance rounds (uploads and deletions), mirroring `tiering/schedule.rs`.

use std::pin::pin;

use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use tiered::{Operation, Situation};
use wire::ids::BrokerId;

use super::Cluster;
use super::node::Replica;
use crate::model::failure::{Checked, require};
use crate::model::machine::Step;
use crate::model::sequence::StoreState;

/// A tiering maintenance round that is paused between two requests to the store. Its result is whether it
/// succeeded.
pub(super) type Round = LocalBoxFuture<'static, bool>;

impl Cluster<'_> {
    /// Runs a tiering maintenance round on the node. Returns whether the round changed the store or the log, or is
    /// paused.
    pub(super) fn tier(
        &mut self,
        node: usize,
        is_short_of_space: bool,
        steps: Option<usize>,
    ) -> Checked<bool> {
        let Some(replica) = self.replica(node).filter(|_| self.topic.was_tiered()) else { return Ok(false) };
        self.resume_round(node, None)?;
        let Replica { log, tier, remote, .. } = replica;
        let policy = self.topic.policy();
        // Give every replica rank 0. A higher rank only delays uploads, and the model may run a round at any time.
        let situation = Situation {
            leader_epoch: self.oracle.epoch,
            is_leader: self.leader == Some(node),
            rank: 0,
            is_short_of_space,
            is_saturated: log.is_saturated(),
        };

        let changes = || [Operation::Put, Operation::Delete].map(|operation| tier.counts(operation).requests);
        let before = (changes(), log.history());
        let round = async move { remote.maintain(&policy, &situation, &|_| async {}.boxed()).await };
        self.nodes[node].process().round = Some(round.boxed_local());
        let refusals = tier.counts(Operation::Put).errors;
        self.resume_round(node, steps)?;

        if steps.is_none() && tier.counts(Operation::Put).errors > refusals {
            self.check_full_store_is_reported(node)?;
        }
        Ok(self.nodes[node].process().round.is_some() || before != (changes(), log.history()))
    }

    pub(super) fn set_store(&self, state: StoreState) -> bool {
        // Let every running broker probe the store before its state changes. A broker learns a mounted store's id
        // from the probe, and needs the id to recognize later that the store is unmounted.
        for (node, replica) in self.running() {
            let _ = self.executor.run(replica.tier.probe(BrokerId(node as i32)));
        }
        self.machine.store().set_state(state)
    }

    /// Checks that a full store is still reported as failing after a health probe, whose small write succeeds.
    fn check_full_store_is_reported(&self, node: usize) -> Checked {
        if self.machine.store().state() == StoreState::Full {
            let tier = self.replica(node).unwrap().tier;
            let _ = self.executor.run(tier.probe(BrokerId(node as i32)));
            require!(
                tier.failure().is_some(),
                WrongStoreHealth,
                "node {node} reports a full store as working"
            );
        }
        Ok(())
    }

    pub(super) fn resume_round(&mut self, node: usize, steps: Option<usize>) -> Checked<bool> {
        let Some(mut round) = self.nodes[node].process().round.take() else { return Ok(false) };
        let Some(steps) = steps else {
            self.executor.run(round);
            return Ok(true);
        };
        if (0..steps).all(|_| !matches!(self.executor.step(round.as_mut()), Step::Done(_))) {
            self.nodes[node].process().round = Some(round);
        }
        Ok(true)
    }

    /// Runs a read of a node's remote log. If the node's paused maintenance blocks the read, advances it until the
    /// read can proceed.
    pub(super) fn run_remote<T>(&mut self, node: usize, read: impl Future<Output = T>) -> T {
        let mut read = pin!(read);
        let paused = &mut self.nodes[node].process().round;
        while let Some(round) = paused {
            match self.executor.step(read.as_mut()) {
                Step::Done(result) => return result,
                Step::Answered => {}
                Step::Blocked => {
                    if let Step::Done(_) = self.executor.step(round.as_mut()) {
                        *paused = None;
                    }
                }
            }
        }
        self.executor.run(read)
    }
}
