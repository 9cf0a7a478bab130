//! Lets a follower query its leader's offsets. This is needed after a failed Fetch, because an error response does
//! not include them.

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use wire::client::Client;
use wire::ids::{LeaderEpoch, Offset, TopicPartition};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;

/// Queries one partition on its leader. Each method returns `None` if its request fails.
#[derive(Debug)]
pub(super) struct LeaderOffsets {
    pub(super) client: Arc<Client>,
    pub(super) partition: TopicPartition,
    /// The follower's current leader epoch.
    pub(super) epoch: LeaderEpoch,
}

impl LeaderOffsets {
    pub(super) async fn start(&self) -> Option<Offset> {
        self.list(EARLIEST).await
    }

    pub(super) async fn local_start(&self) -> Option<Offset> {
        self.list(EARLIEST_LOCAL).await
    }

    /// Compares the leader's end offset of `epoch` with `end`. An epoch that its log lacks is `Less`.
    pub(super) async fn compare_end(&self, epoch: LeaderEpoch, end: Offset) -> Option<Ordering> {
        let partition = OffsetForLeaderPartition::default()
            .with_partition(self.partition.partition)
            .with_current_leader_epoch(self.epoch.0)
            .with_leader_epoch(epoch.0);
        let topic = OffsetForLeaderTopic::default().with_topic(self.topic()).with_partitions(vec![partition]);
        let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
        let mut response =
            tokio::time::timeout(RESPONSE_TIMEOUT, self.client.call(request)).await.ok()?.ok()?;
        let found = response.topics.pop()?.partitions.pop()?;
        if found.error_code != 0 {
            return None;
        }
        Some(if found.leader_epoch == epoch.0 { Offset(found.end_offset).cmp(&end) } else { Ordering::Less })
    }

    async fn list(&self, timestamp: i64) -> Option<Offset> {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(self.partition.partition)
            .with_current_leader_epoch(self.epoch.0)
            .with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default().with_name(self.topic()).with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default().with_topics(vec![topic]);
        let mut response =
            tokio::time::timeout(RESPONSE_TIMEOUT, self.client.call(request)).await.ok()?.ok()?;
        let found = response.topics.pop()?.partitions.pop()?;
        (found.error_code == 0).then_some(Offset(found.offset))
    }

    fn topic(&self) -> TopicName {
        TopicName(StrBytes::from_string(self.partition.topic.as_str().to_owned()))
    }
}
