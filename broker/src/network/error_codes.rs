//! Finds the error codes in a response of any served API, with the partitions that they concern.

use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;
use wire::messages as newer;
use wire::messages::streams;

/// The part of a request that an error concerns. Fields that the response does not have are empty.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Subject<'a> {
    pub(super) topic: &'a str,
    pub(super) topic_id: Uuid,
    pub(super) partition: Option<i32>,
    pub(super) message: &'a str,
}

/// A response that can be searched for error codes. The response type of every served API must implement this.
pub(crate) trait ErrorCodes {
    /// Calls `visit` for each error code other than 0.
    fn each_error<'a>(&'a self, _visit: &mut impl FnMut(i16, Subject<'a>)) {}
}

trait Text {
    fn text(&self) -> &str;
}

impl Text for StrBytes {
    fn text(&self) -> &str {
        self
    }
}

impl Text for TopicName {
    fn text(&self) -> &str {
        self
    }
}

impl Text for wire::ids::TopicName {
    fn text(&self) -> &str {
        self.as_str()
    }
}

impl<T: Text> Text for Option<T> {
    fn text(&self) -> &str {
        self.as_ref().map_or("", T::text)
    }
}

impl<'a> Subject<'a> {
    fn topic(self, topic: &'a impl Text) -> Self {
        Self { topic: topic.text(), ..self }
    }

    fn uuid(self, topic_id: &Uuid) -> Self {
        Self { topic_id: *topic_id, ..self }
    }

    fn id(self, topic_id: &wire::ids::TopicId) -> Self {
        self.uuid(&topic_id.0)
    }

    fn index(self, partition: &i32) -> Self {
        Self { partition: Some(*partition), ..self }
    }

    fn message(self, message: &'a impl Text) -> Self {
        Self { message: message.text(), ..self }
    }
}

/// Generates code that visits a response's error codes. In its input, `field` names an error code field, and
/// `list(setter = field, ...) { items }` descends into an array, passing each element's fields to [`Subject`]'s
/// setters.
macro_rules! walk {
    ($value:ident $subject:ident $visit:ident;) => {};
    ($value:ident $subject:ident $visit:ident;
     $list:ident $(($($setter:ident = $field:ident),*))? { $($inner:tt)* } $($rest:tt)*) => {
        for element in &$value.$list {
            let subject = $subject $($(.$setter(&element.$field))*)?;
            walk!(element subject $visit; $($inner)*);
        }
        walk!($value $subject $visit; $($rest)*);
    };
    ($value:ident $subject:ident $visit:ident; $code:ident $($rest:tt)*) => {
        if $value.$code != 0 {
            $visit($value.$code, $subject);
        }
        walk!($value $subject $visit; $($rest)*);
    };
}

macro_rules! error_codes {
    ($($($response:ty),+ => $items:tt)*) => {$($(error_codes!(@one $response $items);)+)*};
    (@one $response:ty { $($items:tt)* }) => {
        impl ErrorCodes for $response {
            fn each_error<'a>(&'a self, visit: &mut impl FnMut(i16, Subject<'a>)) {
                let response = self;
                let subject = Subject::default();
                walk!(response subject visit; $($items)*);
            }
        }
    };
}

error_codes! {
    AddOffsetsToTxnResponse, AllocateProducerIdsResponse, BrokerHeartbeatResponse, BrokerRegistrationResponse,
    ConsumerGroupHeartbeatResponse, ControllerRegistrationResponse, CreateDelegationTokenResponse,
    DescribeAclsResponse, DescribeClientQuotasResponse, DescribeClusterResponse, DescribeDelegationTokenResponse,
    EndTxnResponse, EnvelopeResponse, ExpireDelegationTokenResponse, GetTelemetrySubscriptionsResponse,
    HeartbeatResponse, InitProducerIdResponse, JoinGroupResponse, ListConfigResourcesResponse, ListGroupsResponse,
    ListPartitionReassignmentsResponse, ListTransactionsResponse, PushTelemetryResponse, RemoveRaftVoterResponse,
    RenewDelegationTokenResponse, ShareGroupHeartbeatResponse, SyncGroupResponse, UnregisterBrokerResponse,
    UpdateRaftVoterResponse, newer::AddRaftVoterResponse, newer::ApiVersionsResponse,
    newer::UnregisterControllerResponse, streams::StreamsGroupHeartbeatResponse,
    streams::StreamsGroupTopologyDescriptionUpdateResponse => { error_code }

    AlterUserScramCredentialsResponse, CreateAclsResponse, DescribeConfigsResponse, newer::DeleteGroupsResponse
        => { results { error_code } }
    DescribeUserScramCredentialsResponse, UpdateFeaturesResponse, newer::DescribeLogDirsResponse
        => { error_code results { error_code } }
    AlterConfigsResponse, IncrementalAlterConfigsResponse => { responses { error_code } }
    ConsumerGroupDescribeResponse, DescribeGroupsResponse, ShareGroupDescribeResponse,
    streams::StreamsGroupDescribeResponse => { groups { error_code } }
    AlterClientQuotasResponse => { entries { error_code } }
    DeleteAclsResponse => { filter_results { error_code matching_acls { error_code } } }
    DescribeTransactionsResponse => { transaction_states { error_code } }
    FindCoordinatorResponse => { error_code coordinators { error_code } }
    LeaveGroupResponse => { error_code members { error_code } }

    CreateTopicsResponse => { topics(topic = name) { error_code } }
    CreatePartitionsResponse => { results(topic = name) { error_code } }
    DeleteTopicsResponse => { responses(topic = name, uuid = topic_id) { error_code } }
    DeleteShareGroupOffsetsResponse => { error_code responses(topic = topic_name) { error_code } }

    ProduceResponse => {
        responses(topic = name, uuid = topic_id) {
            partition_responses(index = index, message = error_message) { error_code }
        }
    }
    FetchResponse => {
        error_code responses(topic = topic, uuid = topic_id) { partitions(index = partition_index) { error_code } }
    }
    FetchSnapshotResponse => { error_code topics(topic = name) { partitions(index = index) { error_code } } }
    MetadataResponse => {
        error_code
        topics(topic = name, uuid = topic_id) { error_code partitions(index = partition_index) { error_code } }
    }
    DescribeTopicPartitionsResponse => {
        topics(topic = name) { error_code partitions(index = partition_index) { error_code } }
    }
    DeleteRecordsResponse, DescribeProducersResponse, newer::ListOffsetsResponse
        => { topics(topic = name) { partitions(index = partition_index) { error_code } } }
    OffsetForLeaderEpochResponse => { topics(topic = topic) { partitions(index = partition) { error_code } } }
    AlterReplicaLogDirsResponse => {
        results(topic = topic_name) { partitions(index = partition_index) { error_code } }
    }

    AlterPartitionResponse => {
        error_code topics(uuid = topic_id) { partitions(index = partition_index) { error_code } }
    }
    AlterPartitionReassignmentsResponse => {
        error_code responses(topic = name) { partitions(index = partition_index) { error_code } }
    }
    AssignReplicasToDirsResponse => {
        error_code directories { topics(uuid = topic_id) { partitions(index = partition_index) { error_code } } }
    }
    DescribeQuorumResponse => {
        error_code topics(topic = topic_name) { partitions(index = partition_index) { error_code } }
    }
    ElectLeadersResponse => {
        error_code replica_election_results(topic = topic) { partition_result(index = partition_id) { error_code } }
    }

    OffsetCommitResponse => {
        topics(topic = name, uuid = topic_id) { partitions(index = partition_index) { error_code } }
    }
    OffsetDeleteResponse => {
        error_code topics(topic = name) { partitions(index = partition_index) { error_code } }
    }
    OffsetFetchResponse => {
        error_code
        topics(topic = name) { partitions(index = partition_index) { error_code } }
        groups {
            error_code topics(topic = name, uuid = topic_id) { partitions(index = partition_index) { error_code } }
        }
    }

    AddPartitionsToTxnResponse => {
        error_code
        results_by_transaction {
            topic_results(topic = name) { results_by_partition(index = partition_index) { partition_error_code } }
        }
        results_by_topic_v3_and_below(topic = name) {
            results_by_partition(index = partition_index) { partition_error_code }
        }
    }
    newer::TxnOffsetCommitResponse => {
        topics(topic = name, id = topic_id) { partitions(index = partition_index) { error_code } }
    }
    newer::WriteTxnMarkersResponse => {
        markers { topics(topic = name) { partitions(index = partition_index) { error_code } } }
    }

    ShareFetchResponse => {
        error_code
        responses(uuid = topic_id) { partitions(index = partition_index) { error_code acknowledge_error_code } }
    }
    newer::ShareAcknowledgeResponse => {
        error_code responses(id = topic_id) { partitions(index = partition_index) { error_code } }
    }
    AlterShareGroupOffsetsResponse => {
        error_code responses(topic = topic_name) { partitions(index = partition_index) { error_code } }
    }
    newer::DescribeShareGroupOffsetsResponse => {
        groups { error_code topics(topic = topic_name) { partitions(index = partition_index) { error_code } } }
    }
    DeleteShareGroupStateResponse, InitializeShareGroupStateResponse, ReadShareGroupStateResponse,
    WriteShareGroupStateResponse => { results(uuid = topic_id) { partitions(index = partition) { error_code } } }
    newer::ReadShareGroupStateSummaryResponse => {
        results(id = topic_id) { partitions(index = partition) { error_code } }
    }
}

impl ErrorCodes for newer::ShareFetchResponse {
    fn each_error<'a>(&'a self, visit: &mut impl FnMut(i16, Subject<'a>)) {
        self.0.each_error(visit);
    }
}

impl ErrorCodes for newer::WriteShareGroupStateResponse {
    fn each_error<'a>(&'a self, visit: &mut impl FnMut(i16, Subject<'a>)) {
        self.0.each_error(visit);
    }
}

#[cfg(test)]
error_codes! { ApiVersionsResponse => { error_code } }
