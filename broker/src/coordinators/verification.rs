//! Whether a transaction may write to a partition that this broker leads. Its coordinator knows, and must
//! know of every partition that it has to tell of the transaction's end: otherwise records would stay open
//! forever (KIP-890).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use coordinator::journal::Producer;
use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode as _;
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use kafka_protocol::protocol::StrBytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedRwLockReadGuard, RwLock};
use tokio::time::Instant;
use wire::ids::{ProducerEpoch, ProducerId, TopicPartition};

use super::Coordinators;
use crate::coordinators::internal_topics::TRANSACTIONS_TOPIC;

/// The end of the producer's last transaction may be on its way to the partitions still: that is worth a
/// short wait.
const WAIT_TIMEOUT: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(5);

/// More are not remembered: their coordinators are asked again.
const KNOWN_MAX: usize = 1 << 16;

/// A transaction that wants to write.
#[derive(Clone, Debug)]
pub struct VerificationRequest {
    /// `transactional.id`
    pub transactional_id: StrBytes,
    /// The producer.
    pub producer: Producer,
    /// The producer leaves it to the brokers to tell its coordinator where it writes (`transaction.version`
    /// 2).
    pub adds_itself: bool,
}

/// Where a transaction stands with one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerificationState {
    /// Its coordinator is being asked.
    Asking,
    /// It may write.
    Admitted,
    /// It has ended here, or is about to.
    Over,
}

/// One transaction in one partition.
#[derive(Debug)]
struct Verification {
    epoch: ProducerEpoch,
    state: Arc<RwLock<VerificationState>>,
}

/// The right to write to a partition in a transaction: its end does not overtake who has one. To be given up
/// as soon as what is written has its place in the log.
pub type VerificationGuard = OwnedRwLockReadGuard<VerificationState>;

/// The transactions that write here, and have not ended.
#[derive(Debug, Default)]
pub(super) struct Admitted(Mutex<HashMap<(TopicPartition, ProducerId), Verification>>);

impl Admitted {
    fn lock(&self) -> MutexGuard<'_, HashMap<(TopicPartition, ProducerId), Verification>> {
        self.0.lock()
    }

    /// Notes that a transaction wants to write. It must be known from before its coordinator is asked, or the
    /// transaction could end between the response and the write.
    fn entry(&self, partition: &TopicPartition, producer: Producer) -> Arc<RwLock<VerificationState>> {
        let mut entries = self.lock();
        if entries.len() >= KNOWN_MAX {
            entries.retain(|_, entry| Arc::strong_count(&entry.state) > 1);
        }
        let new = || Verification {
            epoch: producer.epoch,
            state: Arc::new(RwLock::new(VerificationState::Asking)),
        };
        let entry = entries.entry((partition.clone(), producer.id)).or_insert_with(new);
        if entry.epoch != producer.epoch {
            *entry = new();
        }
        Arc::clone(&entry.state)
    }

    /// Ends a producer's transaction in a partition, once all that may still write have their place in the
    /// log.
    async fn end(&self, partition: &TopicPartition, producer: ProducerId) {
        let entry = self.lock().remove(&(partition.clone(), producer));
        if let Some(entry) = entry {
            *entry.state.write().await = VerificationState::Over;
        }
    }
}

/// The results of verification: a guard, or the coordinator's error.
pub type VerificationResults = BTreeMap<TopicPartition, Result<VerificationGuard, ResponseError>>;

impl Coordinators {
    /// Asks a transaction's coordinator about partitions, unless it has answered before.
    pub async fn admit(
        &self,
        verification: &VerificationRequest,
        partitions: Vec<TopicPartition>,
    ) -> VerificationResults {
        let entries = partitions.into_iter().map(|partition| {
            let state = self.admitted.entry(&partition, verification.producer);
            (partition, state)
        });
        let entries: BTreeMap<_, _> = entries.collect();
        let mut unknown = Vec::new();
        for (partition, state) in &entries {
            if *state.read().await != VerificationState::Admitted {
                unknown.push(partition.clone());
            }
        }
        let mut refused = BTreeMap::new();
        for (partition, outcome) in self.ask_until_settled(verification, &unknown).await {
            match (outcome, entries.get(&partition)) {
                (Ok(()), Some(state)) => note_admitted(state).await,
                (Ok(()), None) => {}
                (Err(error), _) => {
                    refused.insert(partition, error);
                }
            }
        }
        // Taken in the partitions' order, and with nothing else awaited: else two requests could wait for
        // each other.
        let mut verifications = VerificationResults::new();
        for (partition, state) in entries {
            let admission = match refused.remove(&partition) {
                Some(error) => Err(error),
                None => enter(state).await,
            };
            verifications.insert(partition, admission);
        }
        verifications
    }

    /// Waits a moment where the producer's last transaction is still ending.
    async fn ask_until_settled(
        &self,
        verification: &VerificationRequest,
        partitions: &[TopicPartition],
    ) -> BTreeMap<TopicPartition, Result<(), ResponseError>> {
        let until = Instant::now() + WAIT_TIMEOUT;
        while !partitions.is_empty() {
            let outcomes = self.ask_for_admission(verification, partitions).await;
            let is_ending =
                outcomes.values().any(|outcome| *outcome == Err(ResponseError::ConcurrentTransactions));
            if !is_ending || Instant::now() >= until {
                return outcomes;
            }
            tokio::time::sleep(PAUSE).await;
        }
        BTreeMap::new()
    }

    /// Ends a transaction in a local partition, so that later writes must be verified again.
    pub async fn end_admission(&self, partition: &TopicPartition, producer: ProducerId) {
        self.admitted.end(partition, producer).await;
    }

    async fn ask_for_admission(
        &self,
        verification: &VerificationRequest,
        partitions: &[TopicPartition],
    ) -> BTreeMap<TopicPartition, Result<(), ResponseError>> {
        let all =
            |outcome: ResponseError| partitions.iter().map(|name| (name.clone(), Err(outcome))).collect();
        let coordinator = self.leader_of(TRANSACTIONS_TOPIC, &verification.transactional_id);
        let Some(coordinator) = coordinator else { return all(ResponseError::CoordinatorNotAvailable) };
        let mut topics = BTreeMap::<&str, Vec<i32>>::new();
        for name in partitions {
            topics.entry(name.topic.as_str()).or_default().push(name.partition);
        }
        let topic = |(name, partitions): (&str, _)| {
            let name = StrBytes::from_string(name.to_owned());
            AddPartitionsToTxnTopic::default().with_name(name.into()).with_partitions(partitions)
        };
        let transaction = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(verification.transactional_id.clone().into())
            .with_producer_id(verification.producer.id.0.into())
            .with_producer_epoch(verification.producer.epoch.0)
            .with_verify_only(!verification.adds_itself)
            .with_topics(topics.into_iter().map(topic).collect());
        let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
        match self.peers.call(coordinator, request).await {
            Ok(response) => outcomes(&response),
            Err(error) => {
                tracing::debug!(%coordinator, %error, "no response from the transaction coordinator");
                all(ResponseError::CoordinatorNotAvailable)
            }
        }
    }
}

/// Notes the coordinator's word, unless the transaction has ended while it was asked.
async fn note_admitted(state: &RwLock<VerificationState>) {
    let mut state = state.write().await;
    if *state == VerificationState::Asking {
        *state = VerificationState::Admitted;
    }
}

/// Lets a transaction write that was admitted and has not ended since.
async fn enter(state: Arc<RwLock<VerificationState>>) -> Result<VerificationGuard, ResponseError> {
    let guard = state.read_owned().await;
    if *guard == VerificationState::Admitted { Ok(guard) } else { Err(ResponseError::ConcurrentTransactions) }
}

fn outcomes(response: &AddPartitionsToTxnResponse) -> BTreeMap<TopicPartition, Result<(), ResponseError>> {
    let topics = response.results_by_transaction.iter().flat_map(|transaction| &transaction.topic_results);
    let partitions =
        topics.flat_map(|topic| topic.results_by_partition.iter().map(move |result| (topic, result)));
    let outcome = |(topic, result): (&AddPartitionsToTxnTopicResult, &AddPartitionsToTxnPartitionResult)| {
        let name = TopicPartition::new(topic.name.as_str(), result.partition_index);
        (name, result.partition_error_code.err().map_or(Ok(()), Err))
    };
    partitions.map(outcome).collect()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const PRODUCER: Producer = Producer { id: ProducerId(7), epoch: ProducerEpoch(1) };

    #[tokio::test]
    async fn the_end_of_a_transaction_waits_for_who_may_write() {
        let (admitted, partition) = (Admitted::default(), TopicPartition::new("t", 0));
        let state = admitted.entry(&partition, PRODUCER);
        note_admitted(&state).await;
        let guard = enter(state).await.unwrap();
        let mut end = Box::pin(admitted.end(&partition, PRODUCER.id));
        assert!((&mut end).now_or_never().is_none());
        drop(guard);
        end.await;
        let state = admitted.entry(&partition, PRODUCER);
        assert_eq!(*state.read().await, VerificationState::Asking, "the next write must be admitted anew");
    }

    #[tokio::test]
    async fn who_was_admitted_while_the_transaction_ended_cannot_write() {
        let (admitted, partition) = (Admitted::default(), TopicPartition::new("t", 0));
        let asking = admitted.entry(&partition, PRODUCER);
        admitted.end(&partition, PRODUCER.id).await;
        note_admitted(&asking).await;
        assert_eq!(enter(asking).await.unwrap_err(), ResponseError::ConcurrentTransactions);
    }
}
