//! Authorization for producer ids and transactions.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::*;
use security::acl::Operation::{Alter, ClusterAction, Describe, IdempotentWrite, Read, Write};
use security::acl::Resource;
use wire::messages::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopic,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::BrokerPolicy;
use crate::api::broker::topics::is_internal;
use crate::api::policy::Access;
use crate::api::policy::refusal::{demand, extract, with_error};
use crate::network::Screening;

impl BrokerPolicy for InitProducerIdRequest {
    fn screen(&mut self, access: &Access) -> Screening<InitProducerIdResponse> {
        let (operation, resource) = match &self.transactional_id {
            Some(id) => (Write, Resource::transactional_id(id)),
            None if access.allows_on_some_topic(Write) => return Screening::Allow,
            None => (IdempotentWrite, Resource::CLUSTER),
        };
        access.require(operation, resource, |error| {
            InitProducerIdResponse::default().with_error_code(error.code()).with_producer_epoch(-1)
        })
    }
}

impl BrokerPolicy for EndTxnRequest {
    fn screen(&mut self, access: &Access) -> Screening<EndTxnResponse> {
        access.require(Write, Resource::transactional_id(&self.transactional_id), with_error!(Self::Response))
    }
}

impl BrokerPolicy for AddOffsetsToTxnRequest {
    fn screen(&mut self, access: &Access) -> Screening<AddOffsetsToTxnResponse> {
        demand!(
            access.check(Write, Resource::transactional_id(&self.transactional_id)),
            with_error!(Self::Response)
        );
        access.require(Read, Resource::group(&self.group_id), with_error!(Self::Response))
    }
}

/// Authorizes `AddPartitionsToTxn`. If a producer is denied on any partition, no partition is added. Versions 4 and
/// later are sent only by brokers and require `ClusterAction`.
impl BrokerPolicy for AddPartitionsToTxnRequest {
    fn screen(&mut self, access: &Access) -> Screening<AddPartitionsToTxnResponse> {
        const BATCHED: i16 = 4;
        if access.version() >= BATCHED {
            return access.require(ClusterAction, Resource::CLUSTER, with_error!(Self::Response));
        }
        let transaction =
            access.check(Write, Resource::transactional_id(&self.v3_and_below_transactional_id));
        let check = |topic: &AddPartitionsToTxnTopic| match transaction {
            Ok(()) if is_internal(&topic.name) => Err(ResponseError::TopicAuthorizationFailed),
            Ok(()) => access.check(Write, Resource::topic(&topic.name)),
            denied => denied,
        };
        let checked: Vec<_> = self.v3_and_below_topics.iter().map(|topic| (topic, check(topic))).collect();
        if transaction.is_ok() && checked.iter().all(|(_, checked)| checked.is_ok()) {
            return Screening::Allow;
        }
        let topics = checked.into_iter().map(|(topic, checked)| not_added(access, topic, checked.err()));
        Screening::Refuse(
            Self::Response::default().with_results_by_topic_v3_and_below(topics.collect()).into(),
        )
    }
}

fn not_added(
    access: &Access,
    topic: &AddPartitionsToTxnTopic,
    denial: Option<ResponseError>,
) -> AddPartitionsToTxnTopicResult {
    let known = access.image().and_then(|image| image.topic(&topic.name));
    let partitions = topic.partitions.iter().map(|index| {
        let exists = known.is_some_and(|known| known.partitions.contains_key(index));
        let otherwise = if exists {
            ResponseError::OperationNotAttempted
        } else {
            ResponseError::UnknownTopicOrPartition
        };
        AddPartitionsToTxnPartitionResult::default()
            .with_partition_index(*index)
            .with_partition_error_code(denial.unwrap_or(otherwise).code())
    });
    AddPartitionsToTxnTopicResult::default()
        .with_name(topic.name.clone())
        .with_results_by_partition(partitions.collect())
}

/// Requires either ClusterAction (transaction coordinators) or Alter (an admin aborting a hanging transaction) on
/// the cluster.
impl BrokerPolicy for WriteTxnMarkersRequest {
    fn screen(&mut self, access: &Access) -> Screening<WriteTxnMarkersResponse> {
        if access.allows_quietly(Alter, Resource::CLUSTER) {
            return Screening::Allow;
        }
        access.require(ClusterAction, Resource::CLUSTER, |error| {
            let partition = |index: &i32| WritableTxnMarkerPartitionResult {
                partition_index: *index,
                error_code: error.code(),
            };
            let topic = |topic: &WritableTxnMarkerTopic| WritableTxnMarkerTopicResult {
                name: topic.name.clone(),
                partitions: topic.partition_indexes.iter().map(partition).collect(),
            };
            let markers = self.markers.iter().map(|marker| WritableTxnMarkerResult {
                producer_id: marker.producer_id,
                topics: marker.topics.iter().map(topic).collect(),
            });
            WriteTxnMarkersResponse { markers: markers.collect() }
        })
    }
}

impl BrokerPolicy for DescribeTransactionsRequest {
    fn screen(&mut self, access: &Access) -> Screening<DescribeTransactionsResponse> {
        let refused = extract(
            &mut self.transactional_ids,
            |id| access.check(Describe, Resource::transactional_id(id)),
            |id, error| {
                TransactionState::default().with_transactional_id(id.clone()).with_error_code(error.code())
            },
        );
        let access = access.clone();
        Screening::amend(move |response: &mut Self::Response| {
            for state in &mut response.transaction_states {
                state.topics.retain(|topic| access.allows_quietly(Describe, Resource::topic(&topic.topic)));
            }
            response.transaction_states.extend(refused);
        })
    }
}

impl BrokerPolicy for ListTransactionsRequest {
    fn screen(&mut self, access: &Access) -> Screening<ListTransactionsResponse> {
        let access = access.clone();
        Screening::amend(move |response: &mut Self::Response| {
            let is_visible = |id: &str| access.allows_quietly(Describe, Resource::transactional_id(id));
            response.transaction_states.retain(|state| is_visible(&state.transactional_id));
        })
    }
}
