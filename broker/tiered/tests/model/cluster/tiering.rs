//! The rounds of tiered storage, as `tiering/schedule.rs` starts them.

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

/// A round that is paused between two requests to the store. Its result is whether it succeeded.
pub(super) type Round = LocalBoxFuture<'static, bool>;

impl Cluster<'_> {
    /// Returns whether the round changed the store or the log, or is paused.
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
        // The rank only delays a follower's upload, and any delay can pass.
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
        // Every running broker has probed the store since its last change.
        for (node, replica) in self.running() {
            let _ = self.executor.run(replica.tier.probe(BrokerId(node as i32)));
        }
        self.machine.store().set_state(state)
    }

    /// The broker probes the store between rounds, which must not clear the alert of one that takes no segment.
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

    /// Runs a read of a node's remote log. The node's paused round goes on for as long as it blocks the read.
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
