//! WriteShareGroupState and ReadShareGroupStateSummary: version 1 adds the count of completed deliveries,
//! from which share lag is computed (KIP-1226).

use kafka_protocol::protocol::StrBytes;

use super::{message, request, same_layout};
use crate::ids::{LeaderEpoch, Offset, TopicId};
use crate::records::schema::schema;
use crate::records::share_state::StateBatch;

schema! {
    /// Sent by a partition leader to the share coordinator to persist share partition state.
    pub struct WriteShareGroupStateRequest(versions 0..=1, flexible 0..) {
        /// The group id.
        group_id: StrBytes [0..],
        /// The changes by topic.
        topics: Vec<WriteStateTopic> [0..],
    }

    /// The changes of one topic.
    pub struct WriteStateTopic {
        /// The topic id.
        topic_id: TopicId [0..],
        /// The changes by partition.
        partitions: Vec<WriteStatePartition> [0..],
    }

    /// The change of one share partition.
    pub struct WriteStatePartition {
        /// The partition index.
        partition: i32 [0..],
        /// The state epoch that the leader has read.
        state_epoch: i32 [0..],
        /// The leader epoch.
        leader_epoch: LeaderEpoch [0..],
        /// The share partition's start offset; -1 if unchanged.
        start_offset: Offset [0..],
        /// The number of completed deliveries from the start offset on; -1 if unknown.
        delivery_complete_count: i32 [1..] = -1,
        /// The changed record states.
        state_batches: Vec<StateBatch> [0..],
    }

    /// The response to a [`ReadShareGroupStateSummaryRequest`].
    pub struct ReadShareGroupStateSummaryResponse(versions 0..=1, flexible 0..) {
        /// The summaries by topic.
        results: Vec<StateSummaryTopic> [0..],
    }

    /// The summaries of one topic.
    pub struct StateSummaryTopic {
        /// The topic id.
        topic_id: TopicId [0..],
        /// The summaries by partition.
        partitions: Vec<StateSummary> [0..],
    }

    /// The summary of one share partition.
    pub struct StateSummary {
        /// The partition index.
        partition: i32 [0..],
        /// The error code, or 0.
        error_code: i16 [0..],
        /// The cause of the error.
        error_message: Option<StrBytes> [0..],
        /// The state epoch.
        state_epoch: i32 [0..],
        /// The leader epoch of the last write to the share partition's state.
        leader_epoch: LeaderEpoch [0..] = LeaderEpoch(0),
        /// The start offset; -1 before the first fetch.
        start_offset: Offset [0..] = Offset(-1),
        /// The number of completed deliveries from the start offset on; -1 if unknown.
        delivery_complete_count: i32 [1..] = -1,
    }
}

same_layout! {
    /// The response to a [`WriteShareGroupStateRequest`].
    pub struct WriteShareGroupStateResponse(versions 0..=1, as version 0);
    /// Reads the start offsets of share partitions.
    pub struct ReadShareGroupStateSummaryRequest(versions 0..=1, as version 0);
}

request!(WriteShareGroupStateRequest, api 85 => WriteShareGroupStateResponse);
message!(ReadShareGroupStateSummaryResponse, header 0);

impl kafka_protocol::protocol::Request for ReadShareGroupStateSummaryRequest {
    const KEY: i16 = 87;
    type Response = ReadShareGroupStateSummaryResponse;
}
