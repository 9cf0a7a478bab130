//! Authorization of requests that need a single ACL permission on the cluster resource and have an API-specific error
//! response.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::*;
use metadata::controller::ApiError;
use security::acl::Operation::{Alter, AlterConfigs, ClusterAction};
use security::acl::Resource;

use super::ControllerPolicy;
use crate::api::controller::acls;
use crate::api::controller::identify::IdentifyRequest;
use crate::api::controller::quorum_call::QuorumCallRequest;
use crate::api::policy::Access;
use crate::api::policy::refusal::{message, refused_fetch, with_error};
use crate::lifecycle::heartbeat::{BrokerHeartbeat, BrokerHeartbeatReply};
use crate::network::{Answer, Screening};

impl ControllerPolicy for QuorumCallRequest {
    fn screen(&mut self, access: &Access) -> Screening<Self::Response> {
        screen_controller(access)
    }
}

impl ControllerPolicy for IdentifyRequest {
    fn screen(&mut self, access: &Access) -> Screening<Self::Response> {
        screen_controller(access)
    }
}

fn screen_controller<R>(access: &Access) -> Screening<R> {
    if access.allows(ClusterAction, Resource::CLUSTER) {
        return Screening::Allow;
    }
    let reason = "quorum requests need ClusterAction on the cluster: add every controller to super.users";
    Screening::Refuse(Answer::Disconnect(reason.to_owned()))
}

impl ControllerPolicy for FetchRequest {
    fn screen(&mut self, access: &Access) -> Screening<FetchResponse> {
        /// The first Fetch version in which a denied request gets only a top-level error, without per-partition
        /// errors.
        const TOPIC_ID_VERSION: i16 = 13;
        access.require(ClusterAction, Resource::CLUSTER, |error| {
            let response = if access.version() < TOPIC_ID_VERSION {
                refused_fetch(self, error)
            } else {
                FetchResponse::default()
            };
            response.with_error_code(error.code())
        })
    }
}

/// Requires ClusterAction for a heartbeat. The check also covers the reports about the broker's logs that are sent
/// with the heartbeat.
impl ControllerPolicy for BrokerHeartbeat {
    fn screen(&mut self, access: &Access) -> Screening<BrokerHeartbeatReply> {
        let refusal = with_error!(BrokerHeartbeatResponse);
        access.require(ClusterAction, Resource::CLUSTER, |error| BrokerHeartbeatReply(refusal(error)))
    }
}

impl ControllerPolicy for CreateAclsRequest {
    fn screen(&mut self, access: &Access) -> Screening<CreateAclsResponse> {
        access.require(Alter, Resource::CLUSTER, |error| acls::create::refused(self, &acl_change(error)))
    }
}

impl ControllerPolicy for DeleteAclsRequest {
    fn screen(&mut self, access: &Access) -> Screening<DeleteAclsResponse> {
        access.require(Alter, Resource::CLUSTER, |error| acls::delete::refused(self, &acl_change(error)))
    }
}

fn acl_change(error: ResponseError) -> ApiError {
    ApiError::new(error, "changing ACLs needs Alter on the cluster")
}

impl ControllerPolicy for ElectLeadersRequest {
    fn screen(&mut self, access: &Access) -> Screening<ElectLeadersResponse> {
        access.require(Alter, Resource::CLUSTER, |error| {
            let refused =
                PartitionResult::default().with_error_code(error.code()).with_error_message(message(error));
            let topics = self.topic_partitions.iter().flatten().map(|topic| {
                let partitions =
                    topic.partitions.iter().map(|index| refused.clone().with_partition_id(*index));
                ReplicaElectionResult::default()
                    .with_topic(topic.topic.clone())
                    .with_partition_result(partitions.collect())
            });
            // Leave the top-level error code at 0 in version 0, which does not have the field.
            let error_code = if access.version() > 0 { error.code() } else { 0 };
            ElectLeadersResponse::default()
                .with_error_code(error_code)
                .with_replica_election_results(topics.collect())
        })
    }
}

impl ControllerPolicy for AlterPartitionReassignmentsRequest {
    fn screen(&mut self, access: &Access) -> Screening<AlterPartitionReassignmentsResponse> {
        access.require(Alter, Resource::CLUSTER, |error| {
            let refused = ReassignablePartitionResponse::default()
                .with_error_code(error.code())
                .with_error_message(message(error));
            let topics = self.topics.iter().map(|topic| {
                let partitions = topic
                    .partitions
                    .iter()
                    .map(|requested| refused.clone().with_partition_index(requested.partition_index));
                ReassignableTopicResponse::default()
                    .with_name(topic.name.clone())
                    .with_partitions(partitions.collect())
            });
            AlterPartitionReassignmentsResponse::default()
                .with_error_code(error.code())
                .with_error_message(message(error))
                .with_responses(topics.collect())
        })
    }
}

impl ControllerPolicy for AlterClientQuotasRequest {
    fn screen(&mut self, access: &Access) -> Screening<AlterClientQuotasResponse> {
        access.require(AlterConfigs, Resource::CLUSTER, |error| {
            metadata::controller::refuse_quotas(self, error)
        })
    }
}
