//! Authorization for the share coordinator's APIs, which only brokers may call.

use kafka_protocol::messages::{self, *};
use security::acl::Operation::ClusterAction;
use security::acl::Resource;
use wire::ids::{Offset, TopicId};
use wire::messages::{
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse, StateSummary, StateSummaryTopic,
    WriteShareGroupStateRequest, WriteShareGroupStateResponse,
};

use super::BrokerPolicy;
use crate::api::policy::Access;
use crate::api::policy::refusal::message;
use crate::network::Screening;

/// The results of `$topics` with the same error for every partition.
macro_rules! refused {
    ($topics:expr, $error:expr, $module:ident::$topic:ident, |$it:ident| $id:expr) => {
        $topics
            .iter()
            .map(|$it| {
                let refused = $module::PartitionResult::default()
                    .with_error_code($error.code())
                    .with_error_message(message($error));
                let partitions = $it
                    .partitions
                    .iter()
                    .map(|requested| refused.clone().with_partition(requested.partition));
                $module::$topic::default().with_topic_id($id).with_partitions(partitions.collect())
            })
            .collect()
    };
}

macro_rules! cluster_action {
    ($($request:ty: $module:ident::$topic:ident,)*) => {$(
        impl BrokerPolicy for $request {
            fn screen(&mut self, access: &Access) -> Screening<Self::Response> {
                access.require(ClusterAction, Resource::CLUSTER, |error| {
                    let results = refused!(self.topics, error, $module::$topic, |topic| topic.topic_id);
                    Self::Response::default().with_results(results)
                })
            }
        }
    )*};
}

cluster_action! {
    InitializeShareGroupStateRequest: initialize_share_group_state_response::InitializeStateResult,
    ReadShareGroupStateRequest: read_share_group_state_response::ReadStateResult,
    DeleteShareGroupStateRequest: delete_share_group_state_response::DeleteStateResult,
}

impl BrokerPolicy for WriteShareGroupStateRequest {
    fn screen(&mut self, access: &Access) -> Screening<WriteShareGroupStateResponse> {
        access.require(ClusterAction, Resource::CLUSTER, |error| {
            let results =
                refused!(self.topics, error, write_share_group_state_response::WriteStateResult, |topic| {
                    topic.topic_id.0
                });
            WriteShareGroupStateResponse(
                messages::WriteShareGroupStateResponse::default().with_results(results),
            )
        })
    }
}

impl BrokerPolicy for ReadShareGroupStateSummaryRequest {
    fn screen(&mut self, access: &Access) -> Screening<ReadShareGroupStateSummaryResponse> {
        access.require(ClusterAction, Resource::CLUSTER, |error| {
            let results = self.0.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|requested| StateSummary {
                    partition: requested.partition,
                    error_code: error.code(),
                    error_message: message(error),
                    start_offset: Offset(0),
                    ..StateSummary::default()
                });
                StateSummaryTopic { topic_id: TopicId(topic.topic_id), partitions: partitions.collect() }
            });
            ReadShareGroupStateSummaryResponse { results: results.collect() }
        })
    }
}
