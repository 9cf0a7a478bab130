//! Whether a transaction may write to a partition that this broker leads. Its coordinator knows, and must
//! know of every partition that it has to tell of the transaction's end: otherwise records would stay open
//! forever (KIP-890).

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

/// The end of the producer's last transaction may be on its way to the partitions still: that is worth a
/// short wait.
const WAIT_TIMEOUT: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(5);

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
            let state = self.admitted.entry(&partition, verification.producer, self.leadership(&partition));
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

    /// Records the base sequence of a batch that awaits verification, and returns the transaction's lowest in
    /// this partition. A batch that failed verification is sent again, and later ones must not overtake it.
    pub(crate) fn note_sequence(&self, partition: &TopicPartition, producer: Producer, sequence: i32) -> i32 {
        self.admitted.note_sequence(partition, producer, self.leadership(partition), sequence)
    }

    fn leadership(&self, partition: &TopicPartition) -> Leadership {
        let metadata = self.metadata.borrow();
        let topic = metadata.image.topic(partition.topic.as_str())?;
        Some((topic.id, topic.partitions.get(&partition.partition)?.leader_epoch))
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
