//! The broker listener's APIs: one module each, and the dispatch table.

use std::net::SocketAddr;
use std::sync::Arc;

use kafka_protocol::messages::*;
use wire::messages::streams::{
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateRequest,
};
use wire::messages::{
    AddRaftVoterRequest, ApiVersionsRequest, DeleteGroupsRequest, DescribeLogDirsRequest,
    DescribeShareGroupOffsetsRequest, ListOffsetsRequest, OffsetCommitRequest, OffsetFetchRequest,
    ReadShareGroupStateSummaryRequest, ShareAcknowledgeRequest, ShareFetchRequest, TxnOffsetCommitRequest,
    UnregisterControllerRequest, WriteShareGroupStateRequest, WriteTxnMarkersRequest,
};

use self::log_dirs::{
    ConfirmRemovalRequest, DropDamagedRequest, LogDirsReportRequest, PressureRequest, RestoreLogDirsRequest,
    UsageRequest,
};
use self::strays::StraysRequest;
use crate::network::{RequestContext, apis};
use crate::quotas::Meter;

mod alter_configs;
mod alter_replica_log_dirs;
mod api_versions;
mod context;
mod delete_records;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_log_dirs;
mod describe_producers;
mod describe_topic_partitions;
mod fetch;
mod find_coordinator;
mod forward;
mod group;
mod incremental_alter_configs;
mod list_config_resources;
mod list_offsets;
pub mod log_dirs;
mod metadata;
mod offset_for_leader_epoch;
mod own_configs;
mod policy;
mod produce;
mod scram;
mod share;
mod share_state;
pub mod strays;
mod telemetry;
mod tokens;
mod topic_changes;
pub mod topic_creation;
mod topics;
mod transaction;

pub use context::Broker;

apis! { Broker, permits, left, meter:
    ProduceRequest 3..=13 => produce,
    FetchRequest 4..=18 => fetch,
    ListOffsetsRequest 1..=11 => list_offsets,
    DeleteRecordsRequest 0..=2 => delete_records,
    OffsetForLeaderEpochRequest 2..=4 => offset_for_leader_epoch,
    DescribeLogDirsRequest 1..=5 => describe_log_dirs,
    AlterReplicaLogDirsRequest 1..=2 => alter_replica_log_dirs,
    DescribeProducersRequest 0..=0 => describe_producers,
    MetadataRequest 0..=13 => metadata,
    ApiVersionsRequest 0..=5 => api_versions,
    DescribeConfigsRequest 1..=4 => describe_configs,
    DescribeAclsRequest 1..=3 => describe_acls,
    DescribeUserScramCredentialsRequest 0..=0 => scram,
    DescribeDelegationTokenRequest 1..=3 => tokens::describe,
    DescribeClusterRequest 0..=2 => describe_cluster,
    ListConfigResourcesRequest 0..=1 => list_config_resources,
    DescribeTopicPartitionsRequest 0..=0 => describe_topic_partitions,
    GetTelemetrySubscriptionsRequest 0..=0 => telemetry::subscribe,
    PushTelemetryRequest 0..=0 => telemetry::push,

    FindCoordinatorRequest 0..=6 => find_coordinator,
    JoinGroupRequest 0..=9 => group::join,
    SyncGroupRequest 0..=5 => group::sync,
    HeartbeatRequest 0..=4 => group::heartbeat,
    LeaveGroupRequest 0..=5 => group::leave,
    OffsetCommitRequest 2..=10 => group::offset_commit,
    OffsetFetchRequest 1..=10 => group::offset_fetch,
    OffsetDeleteRequest 0..=0 => group::offset_delete,
    DescribeGroupsRequest 0..=6 => group::describe,
    ListGroupsRequest 0..=5 => group::list,
    DeleteGroupsRequest 0..=3 => group::delete,
    ConsumerGroupHeartbeatRequest 0..=1 => group::consumer_heartbeat,
    ConsumerGroupDescribeRequest 0..=1 => group::consumer_describe,
    StreamsGroupHeartbeatRequest 0..=1 => group::streams_heartbeat,
    StreamsGroupDescribeRequest 0..=1 => group::streams_describe,
    StreamsGroupTopologyDescriptionUpdateRequest 0..=0 => group::streams_description,

    ShareGroupHeartbeatRequest 1..=1 => share::heartbeat,
    ShareGroupDescribeRequest 1..=1 => share::describe,
    ShareFetchRequest 1..=2 => share::fetch,
    ShareAcknowledgeRequest 1..=2 => share::acknowledge,
    DescribeShareGroupOffsetsRequest 0..=1 => share::describe_offsets,
    AlterShareGroupOffsetsRequest 0..=0 => share::alter_offsets,
    DeleteShareGroupOffsetsRequest 0..=0 => share::delete_offsets,
    InitializeShareGroupStateRequest 0..=0 => share_state::initialize,
    ReadShareGroupStateRequest 0..=0 => share_state::read,
    WriteShareGroupStateRequest 0..=1 => share_state::write,
    DeleteShareGroupStateRequest 0..=0 => share_state::delete,
    ReadShareGroupStateSummaryRequest 0..=1 => share_state::summary,

    InitProducerIdRequest 0..=5 => transaction::init_producer_id,
    AddPartitionsToTxnRequest 0..=5 => transaction::add_partitions,
    AddOffsetsToTxnRequest 0..=4 => transaction::add_offsets,
    EndTxnRequest 0..=5 => transaction::end,
    TxnOffsetCommitRequest 0..=6 => transaction::offset_commit,
    WriteTxnMarkersRequest 1..=2 => transaction::write_markers,
    DescribeTransactionsRequest 0..=0 => transaction::describe,
    ListTransactionsRequest 0..=2 => transaction::list,

    IncrementalAlterConfigsRequest 0..=1 => incremental_alter_configs,
    CreateTopicsRequest 2..=7 => topic_changes,
    DeleteTopicsRequest 1..=6 => topic_changes,
    AlterConfigsRequest 0..=2 => alter_configs,
    CreatePartitionsRequest 0..=3 => topic_changes,
    CreateAclsRequest 1..=3 => forward,
    DeleteAclsRequest 1..=3 => forward,
    AlterUserScramCredentialsRequest 0..=0 => forward,
    CreateDelegationTokenRequest 1..=3 => tokens::change,
    RenewDelegationTokenRequest 1..=2 => tokens::change,
    ExpireDelegationTokenRequest 1..=2 => tokens::change,
    ElectLeadersRequest 0..=2 => forward,
    AlterPartitionReassignmentsRequest 0..=1 => forward,
    ListPartitionReassignmentsRequest 0..=0 => forward,
    DescribeQuorumRequest 0..=2 => forward,
    AddRaftVoterRequest 0..=1 => forward,
    RemoveRaftVoterRequest 0..=0 => forward,
    UpdateFeaturesRequest 0..=2 => forward,
    UnregisterBrokerRequest 0..=0 => forward,
    UnregisterControllerRequest 0..=0 => forward,
    AlterClientQuotasRequest 0..=1 => forward,
    DescribeClientQuotasRequest 0..=1 => describe_client_quotas,

    ConfirmRemovalRequest 0..=0 => log_dirs::removal,
    DropDamagedRequest 0..=0 => log_dirs::damage,
    LogDirsReportRequest 0..=0 => log_dirs::report,
    PressureRequest 0..=0 => log_dirs::pressure,
    RestoreLogDirsRequest 0..=0 => log_dirs::restore,
    StraysRequest 0..=0 => strays,
    UsageRequest 0..=0 => log_dirs::usage,
}

/// Rejects all requests if another process holds this broker's id. ACLs are checked separately for each request.
fn permits(broker: &Broker, _context: &RequestContext) -> bool {
    !broker.identity.is_duplicate()
}

/// Releases the state of a closed connection.
fn left(broker: &Arc<Broker>, peer: SocketAddr) {
    broker.telemetry.disconnected(peer);
    share::left(broker, peer);
}

fn meter(broker: &Broker) -> Option<Meter> {
    broker.quotas.meter(&broker.metadata.borrow().image)
}
