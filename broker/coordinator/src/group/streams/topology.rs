//! A streams group's topology, normalized so that the order in which a client lists its parts does not matter.

use std::collections::BTreeMap;

use kafka_protocol::protocol::StrBytes;
use wire::messages::streams::{Subtopology, TopicInfo, Topology};

/// A topology with its subtopologies sorted by id.
#[derive(Debug, Default, PartialEq)]
pub(super) struct GroupTopology {
    pub(super) definition: Topology,
    /// The subtopology that reads each source and repartition topic.
    pub(super) readers: BTreeMap<StrBytes, StrBytes>,
}

impl GroupTopology {
    pub(super) fn new(mut definition: Topology) -> Self {
        // Sort the ids numerically (by length, then as text). This puts upstream subtopologies first, because Kafka
        // Streams numbers them from sources to sinks.
        definition.subtopologies.sort_by_key(|sub| (sub.subtopology_id.len(), sub.subtopology_id.clone()));
        let mut readers = BTreeMap::new();
        for sub in &definition.subtopologies {
            readers.extend(inputs(sub).map(|topic| (topic.clone(), sub.subtopology_id.clone())));
        }
        Self { definition, readers }
    }

    pub(super) fn epoch(&self) -> i32 {
        self.definition.epoch
    }

    pub(super) fn subtopologies(&self) -> &[Subtopology] {
        &self.definition.subtopologies
    }
}

/// The topics that a subtopology's tasks read.
pub(super) fn inputs(sub: &Subtopology) -> impl Iterator<Item = &StrBytes> {
    sub.source_topics.iter().chain(sub.repartition_source_topics.iter().map(|topic| &topic.name))
}

/// The topics that the broker creates for a subtopology.
pub(super) fn internal_topics(sub: &Subtopology) -> impl Iterator<Item = &TopicInfo> {
    sub.repartition_source_topics.iter().chain(&sub.state_changelog_topics)
}
