//! Caches which transactions have been verified for local partitions, and ensures that a transaction's writes reach
//! the log before its marker.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::journal::Producer;
use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockReadGuard, RwLock};
use wire::ids::{LeaderEpoch, ProducerId, TopicId, TopicPartition};

/// The cache size above which idle transaction verifications are evicted. An evicted transaction is verified again on
/// its next write.
const KNOWN_MAX: usize = 1 << 16;

/// The verification state of a transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerificationState {
    /// The coordinator has not yet confirmed that the partition is part of the transaction.
    Asking,
    /// The transaction is verified, and may write to the partition.
    Admitted,
    /// The transaction's commit or abort marker has been written, or is about to be.
    Over,
}

/// A partition's topic id and leader epoch. A cached verification becomes stale when either changes, because this
/// broker may have missed the transaction's marker.
pub(crate) type Leadership = Option<(TopicId, LeaderEpoch)>;

/// The cached verification of one transaction in one partition.
#[derive(Debug)]
struct Verification {
    lowest_sequence: i32,
    state: Arc<RwLock<VerificationState>>,
}

/// Permits a transactional write, and holds back the transaction's marker. Drop it as soon as the write is
/// queued in the log.
pub type VerificationGuard = OwnedRwLockReadGuard<VerificationState>;

/// The ongoing transactions in local partitions, by partition, producer id, producer epoch and leadership. An entry of
/// an earlier leadership stays, because its lock makes the marker wait for the writes that still use it.
#[derive(Debug, Default)]
pub(in crate::coordinators) struct Admitted(
    Mutex<BTreeMap<(TopicPartition, ProducerId, i16, Leadership), Verification>>,
);

impl Admitted {
    /// Returns a transaction's verification state, creating it if needed. Call this before asking the coordinator.
    /// Otherwise a marker that arrives between the coordinator's response and the write would go unnoticed.
    pub(super) fn entry(
        &self,
        partition: &TopicPartition,
        producer: Producer,
        leadership: Leadership,
    ) -> Arc<RwLock<VerificationState>> {
        self.with(partition, producer, leadership, |entry| Arc::clone(&entry.state))
    }

    /// Records a batch's base sequence, and returns the lowest seen for this transaction and partition.
    pub(super) fn note_sequence(
        &self,
        partition: &TopicPartition,
        producer: Producer,
        leadership: Leadership,
        sequence: i32,
    ) -> i32 {
        self.with(partition, producer, leadership, |entry| {
            // Do not let a negative sequence become the lowest. The log rejects such a batch and the producer never
            // retries it, so later batches would be refused for overtaking a batch that will never arrive.
            if sequence >= 0 {
                entry.lowest_sequence = entry.lowest_sequence.min(sequence);
            }
            entry.lowest_sequence
        })
    }

    fn with<T>(
        &self,
        partition: &TopicPartition,
        producer: Producer,
        leadership: Leadership,
        access: impl FnOnce(&mut Verification) -> T,
    ) -> T {
        let is_in_use = |entry: &Verification| Arc::strong_count(&entry.state) > 1;
        let mut entries = self.0.lock();
        // Evict idle entries only when the count is a multiple of `KNOWN_MAX`. A large request can keep more than
        // `KNOWN_MAX` entries in use, so a simple threshold would scan the whole map on every insertion.
        if entries.len() >= KNOWN_MAX && entries.len().is_multiple_of(KNOWN_MAX) {
            entries.retain(|_, entry| is_in_use(entry));
        }
        let new = || Verification {
            lowest_sequence: i32::MAX,
            state: Arc::new(RwLock::new(VerificationState::Asking)),
        };
        access(
            entries.entry((partition.clone(), producer.id, producer.epoch.0, leadership)).or_insert_with(new),
        )
    }

    /// Ends a producer's transaction in a partition, after waiting for all its guards to be dropped.
    pub(super) async fn end(&self, partition: &TopicPartition, producer: ProducerId) {
        let ended: Vec<_> = {
            let mut entries = self.0.lock();
            let later = entries.range((partition.clone(), producer, i16::MIN, None)..).map(|(key, _)| key);
            let keys: Vec<_> =
                later.take_while(|key| key.0 == *partition && key.1 == producer).cloned().collect();
            keys.iter().filter_map(|key| entries.remove(key)).collect()
        };
        for entry in ended {
            *entry.state.write().await = VerificationState::Over;
        }
    }
}

/// Marks the transaction as verified, unless it ended while the coordinator was being asked.
pub(super) async fn note_admitted(state: &RwLock<VerificationState>) {
    let mut state = state.write().await;
    if *state == VerificationState::Asking {
        *state = VerificationState::Admitted;
    }
}

/// Returns a guard if the transaction is verified and has not ended since.
pub(super) async fn enter(state: Arc<RwLock<VerificationState>>) -> Result<VerificationGuard, ResponseError> {
    let guard = state.read_owned().await;
    if *guard == VerificationState::Admitted { Ok(guard) } else { Err(ResponseError::ConcurrentTransactions) }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use wire::ids::ProducerEpoch;

    use super::*;

    const PRODUCER: Producer = Producer { id: ProducerId(7), epoch: ProducerEpoch(1) };

    #[tokio::test]
    async fn a_marker_waits_for_the_guards_of_its_transaction() {
        let admitted = Admitted::default();
        let partition = TopicPartition::new("t", 0);
        let state = admitted.entry(&partition, PRODUCER, None);
        note_admitted(&state).await;
        let guard = enter(state).await.unwrap();
        let mut end = Box::pin(admitted.end(&partition, PRODUCER.id));
        assert!((&mut end).now_or_never().is_none());
        drop(guard);
        end.await;
        let state = admitted.entry(&partition, PRODUCER, None);
        assert_eq!(*state.read().await, VerificationState::Asking, "the next write must be admitted anew");
    }

    #[tokio::test]
    async fn a_transaction_that_ended_during_verification_cannot_write() {
        let admitted = Admitted::default();
        let partition = TopicPartition::new("t", 0);
        let asking = admitted.entry(&partition, PRODUCER, None);
        admitted.end(&partition, PRODUCER.id).await;
        note_admitted(&asking).await;
        assert_eq!(enter(asking).await.unwrap_err(), ResponseError::ConcurrentTransactions);
    }

    #[tokio::test]
    async fn a_new_leader_epoch_needs_a_new_verification() {
        let admitted = Admitted::default();
        let partition = TopicPartition::new("t", 0);
        let in_epoch = |epoch| {
            admitted.entry(&partition, PRODUCER, Some((TopicId(uuid::Uuid::max()), LeaderEpoch(epoch))))
        };
        note_admitted(&in_epoch(1)).await;
        assert_eq!(*in_epoch(1).read().await, VerificationState::Admitted);
        let _guard = enter(in_epoch(1)).await.unwrap();
        assert_eq!(
            *in_epoch(3).read().await,
            VerificationState::Asking,
            "also while a write uses the old one"
        );
        assert!(admitted.end(&partition, PRODUCER.id).now_or_never().is_none());
    }

    #[tokio::test]
    async fn another_producer_epoch_does_not_release_the_marker_early() {
        let admitted = Admitted::default();
        let partition = TopicPartition::new("t", 0);
        let state = admitted.entry(&partition, PRODUCER, None);
        note_admitted(&state).await;
        let _guard = enter(state).await.unwrap();
        admitted.entry(&partition, Producer { epoch: ProducerEpoch(0), ..PRODUCER }, None);
        assert!(admitted.end(&partition, PRODUCER.id).now_or_never().is_none());
    }
}
