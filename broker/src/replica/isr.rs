//! A partition's ISR, and the single change to it that may be in flight.

use tokio::time::Instant;
use wire::ids::{BrokerEpoch, BrokerId, LeaderEpoch};

/// An ISR that the leader proposes to the controller (AlterPartition).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IsrChange {
    /// The proposed members, each with the broker epoch of its last fetch. The controller rejects a replica
    /// that has restarted since, because it may have lost records (KIP-903).
    pub(crate) isr: Vec<(BrokerId, BrokerEpoch)>,
    /// The proposing leader's epoch.
    pub(crate) leader_epoch: LeaderEpoch,
    /// The partition epoch that the change builds on.
    pub(crate) partition_epoch: i32,
}

/// The ISR as committed by the controller, and as proposed to it.
#[derive(Debug)]
pub(super) struct Isr {
    committed: Vec<BrokerId>,
    partition_epoch: i32,
    proposed: Option<Vec<BrokerId>>,
    /// The end of the backoff after a rejected proposal.
    retry_at: Option<Instant>,
}

impl Isr {
    pub(super) fn new(committed: Vec<BrokerId>, partition_epoch: i32) -> Self {
        Self { committed, partition_epoch, proposed: None, retry_at: None }
    }

    pub(super) fn committed(&self) -> &[BrokerId] {
        &self.committed
    }

    /// Whether `replica` is in the committed or the proposed ISR, Kafka's maximal ISR.
    pub(super) fn may_hold(&self, replica: BrokerId) -> bool {
        self.committed.contains(&replica) || self.proposed.as_ref().is_some_and(|isr| isr.contains(&replica))
    }

    /// Adopts an ISR that the controller has committed, unless its partition epoch is stale.
    pub(super) fn commit(&mut self, isr: Vec<BrokerId>, partition_epoch: i32) {
        if partition_epoch > self.partition_epoch {
            *self = Self::new(isr, partition_epoch);
        }
    }

    /// Discards the proposal made in `partition_epoch` after the controller rejected it, and blocks new proposals
    /// until `retry_at`.
    pub(super) fn refuse(&mut self, partition_epoch: i32, retry_at: Instant) {
        if partition_epoch == self.partition_epoch {
            self.proposed = None;
            self.retry_at = Some(retry_at);
        }
    }

    /// Proposes a change, unless one is in flight or the backoff after a rejection has not ended.
    pub(super) fn propose(
        &mut self,
        leader_epoch: LeaderEpoch,
        now: Instant,
        epoch_of: impl Fn(BrokerId) -> BrokerEpoch,
        change: impl FnOnce(&mut Vec<BrokerId>),
    ) -> Option<IsrChange> {
        if self.proposed.is_some() || self.retry_at.is_some_and(|until| now < until) {
            return None;
        }
        let mut isr = self.committed.clone();
        change(&mut isr);
        debug_assert_ne!(isr, self.committed, "a proposal changes the ISR");
        let with_epochs = isr.iter().map(|&replica| (replica, epoch_of(replica))).collect();
        self.proposed = Some(isr);
        Some(IsrChange { isr: with_epochs, leader_epoch, partition_epoch: self.partition_epoch })
    }
}
