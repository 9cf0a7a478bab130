//! StreamsGroupTopologyDescriptionUpdate (KIP-1331).

use kafka_protocol::protocol::StrBytes;

use crate::messages::{message, request};
use crate::records::schema::schema;

schema! {
    /// Stores the processor graph of a group's topology, for tools to show.
    pub struct StreamsGroupTopologyDescriptionUpdateRequest(versions 0..=0, flexible 0..) {
        /// The group id.
        group_id: StrBytes [0..],
        /// The member id.
        member_id: StrBytes [0..],
        /// The epoch of the described topology.
        topology_epoch: i32 [0..],
        /// The description.
        topology_description: TopologyDescription [0..],
    }

    /// The response to a [`StreamsGroupTopologyDescriptionUpdateRequest`].
    pub struct StreamsGroupTopologyDescriptionUpdateResponse(versions 0..=0, flexible 0..) {
        /// The quota throttle time.
        throttle_time_ms: i32 [0..],
        /// The error code, or 0.
        error_code: i16 [0..],
        /// The cause of the error.
        error_message: Option<StrBytes> [0..],
    }

    /// The processor graph of a topology.
    pub struct TopologyDescription {
        /// The subtopologies.
        subtopologies: Vec<SubtopologyDescription> [0..],
        /// The global state stores, which are fully replicated to every Streams instance.
        global_stores: Vec<GlobalStore> [0..],
    }

    /// The processor graph of a subtopology.
    pub struct SubtopologyDescription {
        /// The subtopology id.
        subtopology_id: StrBytes [0..],
        /// The nodes.
        nodes: Vec<TopologyNode> [0..],
    }

    /// A node of the graph.
    pub struct TopologyNode {
        /// The node's name.
        name: StrBytes [0..],
        /// 1 for a source, 2 for a processor, 3 for a sink.
        node_type: i8 [0..],
        /// The topics of a source.
        source_topics: Vec<StrBytes> [0..],
        /// The topic of a sink.
        sink_topic: Option<StrBytes> [0..],
        /// The stores of a processor.
        stores: Vec<StrBytes> [0..],
        /// The names of this node's downstream nodes.
        successors: Vec<StrBytes> [0..],
    }

    /// The two nodes that maintain a global store.
    pub struct GlobalStore {
        /// The source.
        source: TopologyNode [0..],
        /// The processor.
        processor: TopologyNode [0..],
    }
}

request!(StreamsGroupTopologyDescriptionUpdateRequest, api 93 => StreamsGroupTopologyDescriptionUpdateResponse);
message!(StreamsGroupTopologyDescriptionUpdateResponse, header 0);
