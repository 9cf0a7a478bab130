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
const PATIENCE: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(5);

/// More are not remembered: their coordinators are asked again.
const KNOWN_MAX: usize = 1 << 16;

/// A transaction that wants to write.
#[derive(Clone, Debug)]
pub struct Applicant {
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
pub enum Standing {
    /// Its coordinator is being asked.
    Asking,
    /// It may write.
    Admitted,
    /// It has ended here, or is about to.
    Over,
}

/// One transaction in one partition.
#[derive(Debug)]
struct Visit {
    epoch: ProducerEpoch,
    standing: Arc<RwLock<Standing>>,
}

/// The right to write to a partition in a transaction: its end does not overtake who has one. To be given up
/// as soon as what is written has its place in the log.
pub type Pass = OwnedRwLockReadGuard<Standing>;

/// The transactions that write here, and have not ended.
#[derive(Debug, Default)]
pub(super) struct Admitted(Mutex<HashMap<(TopicPartition, ProducerId), Visit>>);

impl Admitted {
    fn lock(&self) -> MutexGuard<'_, HashMap<(TopicPartition, ProducerId), Visit>> {
        self.0.lock()
    }

    /// Notes that a transaction wants to write. It must be known from before its coordinator is asked, or the
    /// transaction could end between the response and the write.
    fn visit(&self, partition: &TopicPartition, producer: Producer) -> Arc<RwLock<Standing>> {
        let mut visits = self.lock();
        if visits.len() >= KNOWN_MAX {
            visits.retain(|_, visit| Arc::strong_count(&visit.standing) > 1);
        }
        let new = || Visit { epoch: producer.epoch, standing: Arc::new(RwLock::new(Standing::Asking)) };
        let visit = visits.entry((partition.clone(), producer.id)).or_insert_with(new);
        if visit.epoch != producer.epoch {
            *visit = new();
        }
        Arc::clone(&visit.standing)
    }

    /// Ends a producer's transaction in a partition, once all that may still write have their place in the
    /// log.
    async fn end(&self, partition: &TopicPartition, producer: ProducerId) {
        let visit = self.lock().remove(&(partition.clone(), producer));
        if let Some(visit) = visit {
            *visit.standing.write().await = Standing::Over;
        }
    }
}

/// The results of verification: a guard, or the coordinator's error.
pub type Admissions = BTreeMap<TopicPartition, Result<Pass, ResponseError>>;

impl Coordinators {
    /// Asks a transaction's coordinator about partitions, unless it has answered before.
    pub async fn admit(&self, applicant: &Applicant, partitions: Vec<TopicPartition>) -> Admissions {
        let visits = partitions.into_iter().map(|partition| {
            let standing = self.admitted.visit(&partition, applicant.producer);
            (partition, standing)
        });
        let visits: BTreeMap<_, _> = visits.collect();
        let mut unknown = Vec::new();
        for (partition, standing) in &visits {
            if *standing.read().await != Standing::Admitted {
                unknown.push(partition.clone());
            }
        }
        let mut refused = BTreeMap::new();
        for (partition, outcome) in self.ask_until_settled(applicant, &unknown).await {
            match (outcome, visits.get(&partition)) {
                (Ok(()), Some(standing)) => note_admitted(standing).await,
                (Ok(()), None) => {}
                (Err(error), _) => {
                    refused.insert(partition, error);
                }
            }
        }
        // Taken in the partitions' order, and with nothing else awaited: else two requests could wait for
        // each other.
        let mut admissions = Admissions::new();
        for (partition, standing) in visits {
            let admission = match refused.remove(&partition) {
                Some(error) => Err(error),
                None => enter(standing).await,
            };
            admissions.insert(partition, admission);
        }
        admissions
    }

    /// Waits a moment where the producer's last transaction is still ending.
    async fn ask_until_settled(
        &self,
        applicant: &Applicant,
        partitions: &[TopicPartition],
    ) -> BTreeMap<TopicPartition, Result<(), ResponseError>> {
        let until = Instant::now() + PATIENCE;
        while !partitions.is_empty() {
            let outcomes = self.ask_for_admission(applicant, partitions).await;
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
        applicant: &Applicant,
        partitions: &[TopicPartition],
    ) -> BTreeMap<TopicPartition, Result<(), ResponseError>> {
        let all =
            |outcome: ResponseError| partitions.iter().map(|name| (name.clone(), Err(outcome))).collect();
        let coordinator = self.leader_of(TRANSACTIONS_TOPIC, &applicant.transactional_id);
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
            .with_transactional_id(applicant.transactional_id.clone().into())
            .with_producer_id(applicant.producer.id.0.into())
            .with_producer_epoch(applicant.producer.epoch.0)
            .with_verify_only(!applicant.adds_itself)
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
async fn note_admitted(standing: &RwLock<Standing>) {
    let mut standing = standing.write().await;
    if *standing == Standing::Asking {
        *standing = Standing::Admitted;
    }
}

/// Lets a transaction write that was admitted and has not ended since.
async fn enter(standing: Arc<RwLock<Standing>>) -> Result<Pass, ResponseError> {
    let pass = standing.read_owned().await;
    if *pass == Standing::Admitted { Ok(pass) } else { Err(ResponseError::ConcurrentTransactions) }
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
        let standing = admitted.visit(&partition, PRODUCER);
        note_admitted(&standing).await;
        let pass = enter(standing).await.unwrap();
        let mut end = Box::pin(admitted.end(&partition, PRODUCER.id));
        assert!((&mut end).now_or_never().is_none());
        drop(pass);
        end.await;
        let standing = admitted.visit(&partition, PRODUCER);
        assert_eq!(*standing.read().await, Standing::Asking, "the next write must be admitted anew");
    }

    #[tokio::test]
    async fn who_was_admitted_while_the_transaction_ended_cannot_write() {
        let (admitted, partition) = (Admitted::default(), TopicPartition::new("t", 0));
        let asking = admitted.visit(&partition, PRODUCER);
        admitted.end(&partition, PRODUCER.id).await;
        note_admitted(&asking).await;
        assert_eq!(enter(asking).await.unwrap_err(), ResponseError::ConcurrentTransactions);
    }
}
