//! The messages of streams groups (KIP-1071), and the structs that they share with the group's records.

mod describe;
mod description;
mod heartbeat;

use kafka_protocol::protocol::StrBytes;

pub use describe::{
    Assignment, DescribedGroup, DescribedMember, DescribedSubtopology, DescribedTopology,
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
pub use description::{
    GlobalStore, StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
    SubtopologyDescription, TopologyDescription, TopologyNode,
};
pub use heartbeat::{
    EndpointToPartitions, Status, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    TopicPartitions,
};

use crate::records::schema::schema;

schema! {
    /// A Kafka Streams topology, as the group coordinator sees it. Also the value of the topology record.
    pub struct Topology(versions 0..=0, flexible 0..) {
        /// The topology epoch.
        epoch: i32 [0..],
        /// The subtopologies.
        subtopologies: Vec<Subtopology> [0..],
    }

    /// A part of a topology, which runs as one task per input partition.
    pub struct Subtopology {
        /// The subtopology id.
        subtopology_id: StrBytes [0..],
        /// The source topics that the subtopology reads.
        source_topics: Vec<StrBytes> [0..],
        /// Regular expressions that match additional source topics.
        source_topic_regex: Vec<StrBytes> [0..],
        /// The changelog topics of the subtopology's state stores.
        state_changelog_topics: Vec<TopicInfo> [0..],
        /// The repartition topics that the subtopology writes.
        repartition_sink_topics: Vec<StrBytes> [0..],
        /// The repartition topics that the subtopology reads.
        repartition_source_topics: Vec<TopicInfo> [0..],
        /// Sets of inputs that need equal partition counts.
        copartition_groups: Vec<CopartitionGroup> [0..],
    }

    /// Topics that must be copartitioned, as indexes into the subtopology's topic lists.
    pub struct CopartitionGroup {
        /// Indexes of source topics.
        source_topics: Vec<i16> [0..],
        /// Indexes of regular expressions.
        source_topic_regex: Vec<i16> [0..],
        /// Indexes of repartition source topics.
        repartition_source_topics: Vec<i16> [0..],
    }

    /// An internal topic.
    pub struct TopicInfo {
        /// The topic name.
        name: StrBytes [0..],
        /// The partition count; 0 lets the coordinator derive it.
        partitions: i32 [0..],
        /// The replication factor; 0 for the cluster's default.
        replication_factor: i16 [0..],
        /// The configs to create the topic with.
        topic_configs: Vec<KeyValue> [0..],
    }

    /// A config or a client tag.
    pub struct KeyValue {
        /// The key.
        key: StrBytes [0..],
        /// The value.
        value: StrBytes [0..],
    }

    /// The address at which an instance serves interactive queries.
    pub struct Endpoint {
        /// The host.
        host: StrBytes [0..],
        /// The port.
        port: u16 [0..],
    }

    /// Tasks of one subtopology.
    pub struct TaskIds {
        /// The subtopology id.
        subtopology_id: StrBytes [0..],
        /// The input partition of each task.
        partitions: Vec<i32> [0..],
    }

    /// The sum of a task's changelog offsets.
    pub struct TaskOffset {
        /// The subtopology id.
        subtopology_id: StrBytes [0..],
        /// The task's input partition.
        partition: i32 [0..],
        /// The sum of the task's changelog offsets.
        offset: i64 [0..],
    }
}
