//! Verifies that a transaction may write to a partition (KIP-890).
//!
//! The coordinator must know every partition that a transaction writes to. Otherwise the partition would never get a
//! commit or abort marker, and would be left with a hanging transaction.

mod admitted;

use std::collections::BTreeMap;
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
use tokio::time::Instant;
use wire::ids::{ProducerId, TopicPartition};

use super::Coordinators;
use crate::coordinators::internal_topics::TRANSACTIONS_TOPIC;
pub(super) use admitted::Admitted;
pub use admitted::VerificationGuard;
use admitted::{Leadership, VerificationState, enter, note_admitted};

/// The time for which a verification is repeated while the producer's previous transaction is ending.
const RETRY_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause after a coordinator has answered CONCURRENT_TRANSACTIONS. Kafka's coordinator does that at once.
/// Plimsoll's answers when the previous transaction has ended, and refuses only if that is stuck.
const PAUSE: Duration = Duration::from_millis(20);

/// The transaction to verify.
#[derive(Clone, Debug)]
pub struct VerificationRequest {
    /// `transactional.id`
    pub transactional_id: StrBytes,
    /// The producer.
    pub producer: Producer,
    /// Whether the broker adds the partition to the transaction (`transaction.version` 2), instead of only
    /// verifying it.
    pub adds_itself: bool,
}

/// The results of verification: a guard, or the coordinator's error.
pub type VerificationResults = BTreeMap<TopicPartition, Result<VerificationGuard, ResponseError>>;

impl Coordinators {
    /// Verifies partitions with the transaction's coordinator, unless they are already verified.
    pub async fn admit(
        &self,
        verification: &VerificationRequest,
        partitions: Vec<TopicPartition>,
    ) -> VerificationResults {
        let until = Instant::now() + RETRY_TIMEOUT;
        loop {
            // Decide this before asking. However long the coordinator waits for the previous transaction's marker,
            // that marker voids the answer, so another attempt must follow.
            let is_last = Instant::now() >= until;
            let (results, is_refused) = self.try_admit(verification, &partitions).await;
            let is_ending =
                |result: &Result<_, _>| matches!(result, Err(ResponseError::ConcurrentTransactions));
            if is_last || !results.values().any(is_ending) {
                return results;
            }
            // The other partitions' guards would hold back their markers.
            drop(results);
            if is_refused {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Asks the coordinator once, and also returns whether it refused any partition. A partition gets
    /// CONCURRENT_TRANSACTIONS if one of the producer's markers arrives meanwhile, because that marker may have ended
    /// the transaction that the coordinator confirmed.
    async fn try_admit(
        &self,
        verification: &VerificationRequest,
        partitions: &[TopicPartition],
    ) -> (VerificationResults, bool) {
        let entries = partitions.iter().map(|partition| {
            let state = self.admitted.entry(partition, verification.producer, self.leadership(partition));
            (partition.clone(), state)
        });
        let entries: BTreeMap<_, _> = entries.collect();
        let mut unknown = Vec::new();
        for (partition, state) in &entries {
            if *state.read().await != VerificationState::Admitted {
                unknown.push(partition.clone());
            }
        }
        let mut refused = BTreeMap::new();
        for (partition, outcome) in self.ask_coordinator(verification, &unknown).await {
            match (outcome, entries.get(&partition)) {
                (Ok(()), Some(state)) => note_admitted(state).await,
                (Ok(()), None) => {}
                (Err(error), _) => {
                    refused.insert(partition, error);
                }
            }
        }
        let is_refused = !refused.is_empty();
        // Each guard is a read lock that holds back the transaction's marker, and a waiting marker blocks new
        // readers. Take the guards in partition order, and await nothing else while holding them, or two requests
        // could deadlock.
        let mut verifications = VerificationResults::new();
        for (partition, state) in entries {
            let admission = match refused.remove(&partition) {
                Some(error) => Err(error),
                None => enter(state).await,
            };
            verifications.insert(partition, admission);
        }
        (verifications, is_refused)
    }

    /// Records the base sequence of a batch that awaits verification, and returns the lowest base sequence seen for
    /// this transaction and partition. The caller uses it to keep a later batch from overtaking the retry of a batch
    /// that failed verification.
    pub(crate) fn note_sequence(&self, partition: &TopicPartition, producer: Producer, sequence: i32) -> i32 {
        self.admitted.note_sequence(partition, producer, self.leadership(partition), sequence)
    }

    /// The topic id and leader epoch of a partition. A verification holds only while they stay the same.
    pub(crate) fn leadership(&self, partition: &TopicPartition) -> Leadership {
        let metadata = self.metadata.borrow();
        let topic = metadata.image.topic(partition.topic.as_str())?;
        Some((topic.id, topic.partitions.get(&partition.partition)?.leader_epoch))
    }

    /// Ends a transaction in a local partition, so that later writes must be verified again.
    pub async fn end_admission(&self, partition: &TopicPartition, producer: ProducerId) {
        self.admitted.end(partition, producer).await;
    }

    async fn ask_coordinator(
        &self,
        verification: &VerificationRequest,
        partitions: &[TopicPartition],
    ) -> BTreeMap<TopicPartition, Result<(), ResponseError>> {
        if partitions.is_empty() {
            return BTreeMap::new();
        }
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
        match self.peers.verify(coordinator, request).await {
            Ok(response) => response.error_code.err().map_or_else(|| outcomes(&response), all),
            Err(error) => {
                tracing::debug!(%coordinator, %error, "no response from the transaction coordinator");
                all(ResponseError::CoordinatorNotAvailable)
            }
        }
    }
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
