//! Stores a group's topology description (KIP-1331). The description is not persisted, so after a failover the new
//! coordinator asks a member to resend it.

use wire::messages::streams::{DescribedGroup, TopologyDescription, TopologyNode};

use super::status::StreamsError;
use crate::journal::Millis;

/// How long to wait for a member to send the topology description before asking another member.
const REQUEST_INTERVAL_MS: Millis = 30_000;

/// Kafka's numbers for node types.
const SOURCE: i8 = 1;
const PROCESSOR: i8 = 2;
const SINK: i8 = 3;

/// Kafka's numbers for `TopologyDescriptionStatus`.
const NOT_STORED: i8 = 1;
const AVAILABLE: i8 = 3;

#[derive(Debug, Default)]
pub(super) struct Description {
    stored: Option<TopologyDescription>,
    next_request_at: Millis,
}

impl Description {
    /// Whether this heartbeat response should request the topology description.
    pub(super) fn take_request(&mut self, now: Millis) -> bool {
        let is_due = self.stored.is_none() && self.next_request_at <= now;
        if is_due {
            self.next_request_at = now + REQUEST_INTERVAL_MS;
        }
        is_due
    }

    pub(super) fn store(&mut self, description: TopologyDescription) -> Result<(), StreamsError> {
        let mut nodes = description.subtopologies.iter().flat_map(|sub| &sub.nodes);
        if let Some(TopologyNode { node_type, .. }) =
            nodes.find(|node| !(SOURCE..=SINK).contains(&node.node_type))
        {
            return Err(StreamsError::invalid_request(format!("Unknown topology node type: {node_type}")));
        }
        if description
            .global_stores
            .iter()
            .any(|store| (store.source.node_type, store.processor.node_type) != (SOURCE, PROCESSOR))
        {
            return Err(StreamsError::invalid_request(
                "A global store needs a source node and a processor node.",
            ));
        }
        self.stored = Some(description);
        Ok(())
    }

    pub(super) fn attach(&self, group: &mut DescribedGroup) {
        group.topology_description_status = if self.stored.is_some() { AVAILABLE } else { NOT_STORED };
        group.topology_description.clone_from(&self.stored);
    }
}
