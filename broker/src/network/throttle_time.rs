//! Puts a connection's throttle time into a response of any type that has a field for it.

use std::any::Any;

macro_rules! set_in {
    ($response:ident, $time_ms:ident, $module:path: $($type:ident)*) => {{
        use $module as messages;
        $(if let Some(response) = $response.downcast_mut::<messages::$type>() {
            response.throttle_time_ms = response.throttle_time_ms.max($time_ms);
        })*
    }};
}

pub(super) fn set(response: &mut dyn Any, time_ms: i32) {
    set_in! { response, time_ms, kafka_protocol::messages:
        AddOffsetsToTxnResponse AddPartitionsToTxnResponse AlterClientQuotasResponse AlterConfigsResponse
        AlterPartitionReassignmentsResponse AlterReplicaLogDirsResponse AlterShareGroupOffsetsResponse
        ConsumerGroupDescribeResponse ConsumerGroupHeartbeatResponse CreateAclsResponse
        CreatePartitionsResponse CreateTopicsResponse DeleteAclsResponse DeleteRecordsResponse
        DeleteShareGroupOffsetsResponse DeleteTopicsResponse DescribeAclsResponse
        DescribeClientQuotasResponse DescribeClusterResponse DescribeConfigsResponse
        DescribeGroupsResponse DescribeProducersResponse DescribeTopicPartitionsResponse
        DescribeTransactionsResponse ElectLeadersResponse EndTxnResponse FindCoordinatorResponse
        GetTelemetrySubscriptionsResponse HeartbeatResponse IncrementalAlterConfigsResponse
        InitProducerIdResponse JoinGroupResponse LeaveGroupResponse ListConfigResourcesResponse
        ListGroupsResponse ListPartitionReassignmentsResponse ListTransactionsResponse MetadataResponse
        OffsetCommitResponse OffsetDeleteResponse OffsetFetchResponse OffsetForLeaderEpochResponse
        ProduceResponse PushTelemetryResponse RemoveRaftVoterResponse
        ShareGroupDescribeResponse ShareGroupHeartbeatResponse SyncGroupResponse UnregisterBrokerResponse
        UpdateFeaturesResponse AlterUserScramCredentialsResponse DescribeUserScramCredentialsResponse
        CreateDelegationTokenResponse DescribeDelegationTokenResponse ExpireDelegationTokenResponse
        RenewDelegationTokenResponse
    }
    set_in! { response, time_ms, wire::messages:
        AddRaftVoterResponse DeleteGroupsResponse DescribeLogDirsResponse
        DescribeShareGroupOffsetsResponse ListOffsetsResponse ShareAcknowledgeResponse
        TxnOffsetCommitResponse UnregisterControllerResponse
    }
    set_in! { response, time_ms, wire::messages::streams:
        StreamsGroupDescribeResponse StreamsGroupHeartbeatResponse
        StreamsGroupTopologyDescriptionUpdateResponse
    }
}
