//! Inspects and aborts transactions, both through their coordinators and directly on the partition leaders.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::ProducerState;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::{
    DescribeAclsRequest, DescribeProducersRequest, DescribeTransactionsRequest, InitProducerIdRequest,
    ListTransactionsRequest,
};
use security::acl::AclFilter;
use wire::ids::{LeaderEpoch, ProducerEpoch, ProducerId, TopicPartition};
use wire::messages::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};

use super::listing::Listing;
use super::{Admin, Error, Peer, Results, Route, by_topic, check, text, topic_name};

const TRANSACTIONS_TOPIC: &str = "__transaction_state";
/// The transaction states in which commit or abort markers may not have been written to all partitions yet.
const UNFINISHED: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];

/// The state of a transactional id, as reported by its transaction coordinator.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transaction {
    pub(crate) id: String,
    pub(crate) state: String,
    pub(crate) producer_id: i64,
    pub(crate) timeout_ms: i32,
    pub(crate) start_time_ms: Option<i64>,
    pub(crate) partitions: Vec<TopicPartition>,
}

impl Transaction {
    pub(crate) fn is_unfinished(&self) -> bool {
        UNFINISHED.contains(&self.state.as_str())
    }

    /// Whether it is neither committed nor aborted yet.
    pub(crate) fn is_ongoing(&self) -> bool {
        self.state == "Ongoing"
    }
}

/// A transaction that has records but no marker in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OpenTransaction {
    pub(crate) partition: TopicPartition,
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
    pub(crate) coordinator_epoch: i32,
    pub(crate) start_offset: i64,
    pub(crate) last_time_ms: Option<i64>,
}

impl Admin {
    /// Returns whether an authorizer may be hiding transactional ids from this user. `ListTransactions` omits
    /// unauthorized ids silently, so a separate check is needed.
    pub(crate) async fn may_hide_transactions(&self) -> bool {
        // Send DescribeAcls only for its error code, which is SECURITY_DISABLED if the cluster has no authorizer. The
        // filter's empty resource name matches no ACL, so the response stays small.
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(AclFilter::ANY)
            .with_pattern_type_filter(AclFilter::ANY)
            .with_operation(AclFilter::ANY)
            .with_permission_type(AclFilter::ANY);
        let code = self.call(Route::Any, request, |response| Ok(response.error_code)).await;
        code.ok() != Some(ResponseError::SecurityDisabled.code())
    }

    /// Lists the unfinished transactions, or every transactional id if `is_all` is set.
    pub(crate) async fn all_transactions(&self, is_all: bool) -> Result<Listing<Transaction>, Error> {
        let states = if is_all { Vec::new() } else { UNFINISHED.map(text).into() };
        let list = async |peer: &Peer| {
            let response =
                peer.call(ListTransactionsRequest::default().with_state_filters(states.clone())).await?;
            check(response.error_code, None)?;
            Ok(response.transaction_states.iter().map(|state| state.transactional_id.to_string()).collect())
        };
        let Listing { found: ids, mut gaps, is_unconfirmed } =
            self.list_at_coordinators(TRANSACTIONS_TOPIC, list).await?;

        let mut found = Vec::new();
        for (id, described) in self.transactions(ids).await {
            match described {
                Ok(transaction) => found.push(transaction),
                Err(error) if error.code() == Some(ResponseError::TransactionalIdNotFound) => {}
                Err(error) => gaps.push((format!("transactional id {id}"), error)),
            }
        }
        found.retain(|transaction| is_all || transaction.is_unfinished());
        Ok(Listing { found, gaps, is_unconfirmed })
    }

    pub(crate) async fn transactions(
        &self,
        ids: impl IntoIterator<Item = String>,
    ) -> Results<String, Transaction> {
        let send = async |peer: &Peer, ids: &[String]| {
            let ids = ids.iter().map(|id| text(id).into()).collect();
            let response =
                peer.call(DescribeTransactionsRequest::default().with_transactional_ids(ids)).await?;
            let results = response.transaction_states.iter().map(|state| {
                (
                    state.transactional_id.to_string(),
                    check(state.error_code, None).map(|()| transaction(state)),
                )
            });
            Ok(results.collect())
        };
        self.call_each(ids, |id| Route::Transaction(id.clone()), send).await
    }

    pub(crate) async fn open_transactions(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Results<TopicPartition, Vec<OpenTransaction>> {
        let send = async |peer: &Peer, partitions: &[TopicPartition]| {
            let topics = by_topic(partitions, |name| name.partition).map(|(name, indexes)| {
                TopicRequest::default().with_name(topic_name(name)).with_partition_indexes(indexes)
            });
            let response =
                peer.call(DescribeProducersRequest::default().with_topics(topics.collect())).await?;

            let results = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|result| {
                    let name = TopicPartition::new(&*topic.name.0, result.partition_index);
                    let open =
                        result.active_producers.iter().filter_map(|state| open(&name, state)).collect();
                    (name, check(result.error_code, result.error_message.as_deref()).map(|()| open))
                })
            });
            Ok(results.collect())
        };
        self.call_each(partitions, |name| Route::Leader(name.clone()), send).await
    }

    /// Fences the transaction's producer with `InitProducerId`, which makes the coordinator abort the transaction in
    /// all its partitions.
    pub(crate) async fn fence_producer(&self, transaction: &Transaction) -> Result<(), Error> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(&transaction.id).into()))
            .with_transaction_timeout_ms(transaction.timeout_ms);
        self.call(Route::Transaction(transaction.id.clone()), request, |response| {
            check(response.error_code, None)
        })
        .await
    }

    /// Writes an abort marker into one partition, without the coordinator.
    pub(crate) async fn write_abort_marker(&self, open: &OpenTransaction) -> Result<(), Error> {
        let TopicPartition { topic, partition } = open.partition.clone();
        let marker = WritableTxnMarker {
            producer_id: ProducerId(open.producer_id),
            producer_epoch: ProducerEpoch(open.producer_epoch),
            transaction_result: false,
            topics: vec![WritableTxnMarkerTopic { name: topic, partition_indexes: vec![partition] }],
            // Clamp the coordinator epoch to 0, because DescribeProducers reports -1 if the partition has no
            // transaction marker for this producer yet.
            coordinator_epoch: LeaderEpoch(open.coordinator_epoch.max(0)),
            transaction_version: 0,
        };
        let request = WriteTxnMarkersRequest { markers: vec![marker] };
        self.call(Route::Leader(open.partition.clone()), request, |response| {
            let topics = response.markers.iter().flat_map(|marker| &marker.topics);
            check(topics.flat_map(|topic| &topic.partitions).next().ok_or(Error::Omitted)?.error_code, None)
        })
        .await
    }
}

fn transaction(state: &TransactionState) -> Transaction {
    let partitions = state
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|index| TopicPartition::new(&*topic.topic.0, *index)));
    Transaction {
        id: state.transactional_id.to_string(),
        state: state.transaction_state.to_string(),
        producer_id: state.producer_id.0,
        timeout_ms: state.transaction_timeout_ms,
        start_time_ms: Some(state.transaction_start_time_ms).filter(|time| *time >= 0),
        partitions: partitions.collect(),
    }
}

fn open(partition: &TopicPartition, state: &ProducerState) -> Option<OpenTransaction> {
    (state.current_txn_start_offset >= 0).then(|| OpenTransaction {
        partition: partition.clone(),
        producer_id: state.producer_id.0,
        producer_epoch: i16::try_from(state.producer_epoch).unwrap_or(i16::MAX),
        coordinator_epoch: state.coordinator_epoch,
        start_offset: state.current_txn_start_offset,
        last_time_ms: Some(state.last_timestamp).filter(|time| *time >= 0),
    })
}
