//! ShareAcknowledge: version 2 adds the renewal of locks (KIP-1222).

use kafka_protocol::protocol::StrBytes;

use super::{ShareTopic, message, request};
use crate::ids::{BrokerId, LeaderEpoch, TopicId};
use crate::records::schema::schema;

schema! {
    /// Acknowledges records without acquiring more.
    pub struct ShareAcknowledgeRequest(versions 1..=2, flexible 0..) {
        /// The group id.
        group_id: Option<StrBytes> [0..],
        /// The member id.
        member_id: Option<StrBytes> [0..] = Some(StrBytes::default()),
        /// The next epoch of the share session, or -1 to close it.
        share_session_epoch: i32 [0..],
        /// Whether the request renews locks.
        is_renew_ack: bool [2..],
        /// The acknowledgements.
        topics: Vec<ShareTopic> [0..],
    }

    /// The response to a [`ShareAcknowledgeRequest`].
    pub struct ShareAcknowledgeResponse(versions 1..=2, flexible 0..) {
        /// The quota throttle time.
        throttle_time_ms: i32 [0..],
        /// The error code, or 0.
        error_code: i16 [0..],
        /// The cause of the error.
        error_message: Option<StrBytes> [0..],
        /// The duration of an acquisition lock.
        acquisition_lock_timeout_ms: i32 [2..],
        /// The results by topic.
        responses: Vec<ShareAcknowledgeTopicResponse> [0..],
        /// The addresses of the leaders that the results name.
        node_endpoints: Vec<NodeEndpoint> [0..],
    }

    /// The results of one topic.
    pub struct ShareAcknowledgeTopicResponse {
        /// The topic id.
        topic_id: TopicId [0..],
        /// The results by partition.
        partitions: Vec<ShareAcknowledgePartitionResponse> [0..],
    }

    /// The result of one partition.
    pub struct ShareAcknowledgePartitionResponse {
        /// The partition index.
        partition_index: i32 [0..],
        /// The error code, or 0.
        error_code: i16 [0..],
        /// The cause of the error.
        error_message: Option<StrBytes> [0..],
        /// The leader, if it is another broker.
        current_leader: LeaderIdAndEpoch [0..],
    }

    /// A partition's leader.
    pub struct LeaderIdAndEpoch {
        /// The leader's broker id.
        leader_id: BrokerId [0..] = BrokerId(0),
        /// The leader epoch.
        leader_epoch: LeaderEpoch [0..] = LeaderEpoch(0),
    }

    /// A broker's address.
    pub struct NodeEndpoint {
        /// The broker id.
        node_id: BrokerId [0..],
        /// The host.
        host: StrBytes [0..],
        /// The port.
        port: i32 [0..],
        /// The rack.
        rack: Option<StrBytes> [0..],
    }
}

request!(ShareAcknowledgeRequest, api 79 => ShareAcknowledgeResponse);
message!(ShareAcknowledgeResponse, header 0);
