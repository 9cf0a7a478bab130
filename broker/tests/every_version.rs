//! Every version of every API that a node advertises gets a response that can be read.

use crate::one_node;
use std::collections::BTreeSet;
use std::net::SocketAddr;

use broker::api::broker::Broker;
use broker::api::broker::log_dirs::{DropDamagedRequest, LogDirsReportRequest, RestoreLogDirsRequest};
use broker::api::broker::strays::StraysRequest;
use broker::network::Service as _;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Request, StrBytes};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use uuid::Uuid;
use wire::client::{CallError, Client};
use wire::messages::streams::{
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateRequest,
};
use wire::messages::{
    AddRaftVoterRequest, ApiVersionsRequest, DeleteGroupsRequest, DescribeLogDirsRequest,
    DescribeShareGroupOffsetsRequest, ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
    OffsetCommitRequest, OffsetFetchRequest, ReadShareGroupStateSummaryRequest, ShareAcknowledgeRequest,
    ShareFetchRequest, TxnOffsetCommitRequest, UnregisterControllerRequest, WriteShareGroupStateRequest,
    WriteTxnMarkersRequest,
};
use wire::request::CodecError;

struct Caller {
    address: SocketAddr,
    covered: BTreeSet<i16>,
    failed: Vec<String>,
}

fn topic() -> TopicName {
    TopicName(StrBytes::from_static_str("t"))
}

impl Caller {
    /// Sends `request` at each supported version on a new connection, and records those that get no response.
    async fn each<R: Request>(&mut self, request: impl Fn(i16) -> R) {
        let api = Broker::APIS.iter().find(|api| api.key == R::KEY).unwrap();
        for version in api.versions.min..=api.versions.max {
            let client = Client::connect(self.address, "test").await.unwrap();
            match client.call_at(request(version), version).await {
                // Ignore a request that the client cannot encode at this version, since that is not the broker's
                // fault.
                Ok(_) | Err(CallError::Codec(CodecError::Unwritable { .. })) => {}
                Err(error) => self.failed.push(format!("{} version {version}: {error}", api.name())),
            }
        }
        self.covered.insert(R::KEY);
    }

    /// Sends an empty request for the Plimsoll-specific API `key`. The frame is built by hand because the request
    /// type is private.
    async fn private(&mut self, key: i16) {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        let frame = [&10_i32.to_be_bytes()[..], &key.to_be_bytes(), &[0; 6], &[0xff; 2]].concat();
        stream.write_all(&frame).await.unwrap();
        if let Err(error) = stream.read_i32().await {
            self.failed.push(format!("API {key}: {error}"));
        }
        self.covered.insert(key);
    }
}

macro_rules! each_default {
    ($caller:ident: $($request:ident)*) => { $($caller.each(|_| $request::default()).await;)* };
}

#[tokio::test(flavor = "multi_thread")]
async fn every_version_is_answered() {
    let directory = tempfile::tempdir().unwrap();
    one_node::format(directory.path());
    let (node, client) = one_node::start(directory.path()).await;
    let address = node.addresses()[0].1;
    let topic_id = one_node::create(&client, "t").await.0;
    one_node::locate(&client, 0, "group").await;

    let mut caller = Caller { address, covered: BTreeSet::new(), failed: Vec::new() };
    caller
        .each(|version| {
            let topics = vec![
                MetadataRequestTopic::default().with_name(Some(topic())),
                MetadataRequestTopic::default()
                    .with_name(Some(TopicName(StrBytes::from_static_str("missing")))),
            ];
            MetadataRequest::default()
                .with_topics(Some(topics))
                .with_allow_auto_topic_creation(version < 4)
                .with_include_topic_authorized_operations(version >= 8)
        })
        .await;
    let named = |version, since| {
        if version < since { (topic(), Uuid::nil()) } else { (TopicName::default(), topic_id) }
    };
    caller
        .each(|version| {
            let (name, id) = named(version, 13);
            let partition = PartitionProduceData::default().with_records(Some("no batch".into()));
            let topic = TopicProduceData::default()
                .with_name(name)
                .with_topic_id(id)
                .with_partition_data(vec![partition]);
            ProduceRequest::default().with_acks(-1).with_timeout_ms(1000).with_topic_data(vec![topic])
        })
        .await;
    caller
        .each(|version| {
            let (name, id) = named(version, 13);
            let topic = FetchTopic::default()
                .with_topic(name)
                .with_topic_id(id)
                .with_partitions(vec![FetchPartition::default().with_partition_max_bytes(1000)]);
            FetchRequest::default().with_max_wait_ms(1).with_max_bytes(1000).with_topics(vec![topic])
        })
        .await;
    caller
        .each(|_| {
            let partitions = vec![ListOffsetsPartition { timestamp: -1, ..ListOffsetsPartition::default() }];
            let topics = vec![ListOffsetsTopic { name: "t".into(), partitions }];
            ListOffsetsRequest { topics, ..ListOffsetsRequest::default() }
        })
        .await;

    each_default! { caller:
        ApiVersionsRequest DescribeConfigsRequest DescribeClusterRequest ListConfigResourcesRequest
        DescribeTopicPartitionsRequest DeleteRecordsRequest OffsetForLeaderEpochRequest DescribeLogDirsRequest
        DescribeProducersRequest IncrementalAlterConfigsRequest CreateTopicsRequest DeleteTopicsRequest
        AlterConfigsRequest CreatePartitionsRequest ElectLeadersRequest AlterPartitionReassignmentsRequest
        ListPartitionReassignmentsRequest DescribeQuorumRequest UpdateFeaturesRequest UnregisterBrokerRequest
        AlterReplicaLogDirsRequest FindCoordinatorRequest JoinGroupRequest SyncGroupRequest HeartbeatRequest
        LeaveGroupRequest OffsetCommitRequest OffsetFetchRequest OffsetDeleteRequest DescribeGroupsRequest
        ListGroupsRequest DeleteGroupsRequest ConsumerGroupHeartbeatRequest ConsumerGroupDescribeRequest
        InitProducerIdRequest AddPartitionsToTxnRequest AddOffsetsToTxnRequest EndTxnRequest TxnOffsetCommitRequest
        WriteTxnMarkersRequest DescribeTransactionsRequest ListTransactionsRequest ShareGroupHeartbeatRequest
        ShareGroupDescribeRequest ShareFetchRequest ShareAcknowledgeRequest DescribeShareGroupOffsetsRequest
        AlterShareGroupOffsetsRequest DeleteShareGroupOffsetsRequest InitializeShareGroupStateRequest
        ReadShareGroupStateRequest WriteShareGroupStateRequest DeleteShareGroupStateRequest
        ReadShareGroupStateSummaryRequest AddRaftVoterRequest RemoveRaftVoterRequest
        UnregisterControllerRequest GetTelemetrySubscriptionsRequest PushTelemetryRequest
        DescribeClientQuotasRequest AlterClientQuotasRequest
        StreamsGroupHeartbeatRequest StreamsGroupDescribeRequest StreamsGroupTopologyDescriptionUpdateRequest
        DescribeAclsRequest CreateAclsRequest DeleteAclsRequest DescribeUserScramCredentialsRequest
        AlterUserScramCredentialsRequest CreateDelegationTokenRequest RenewDelegationTokenRequest
        ExpireDelegationTokenRequest DescribeDelegationTokenRequest
        LogDirsReportRequest RestoreLogDirsRequest DropDamagedRequest StraysRequest
    }
    for key in [10_003, 10_030, 10_031] {
        caller.private(key).await;
    }

    assert_eq!(caller.failed, [""; 0]);
    let served: BTreeSet<i16> = Broker::APIS.iter().map(|api| api.key).collect();
    assert_eq!(caller.covered, served, "an API is served that this test does not call");
    node.stop().await;
}
