//! Describes a streams group for `StreamsGroupDescribe` responses.

use std::collections::BTreeMap;

use kafka_protocol::protocol::StrBytes;
use wire::messages::streams::{
    DescribedGroup, DescribedMember, DescribedSubtopology, DescribedTopology, Subtopology, TaskOffset,
    TopicInfo,
};

use super::configure::ConfiguredTopology;
use super::state::Member;
use super::tasks::{self, TaskId};
use super::topology::GroupTopology;
use super::{StreamsState, assignor};

impl StreamsState {
    pub(crate) fn describe(&self, group_id: &StrBytes) -> DescribedGroup {
        let configured = self.configured.as_ref().map(|(_, configured)| &**configured);
        let configured = configured.filter(|configured| configured.is_ready());
        DescribedGroup {
            group_id: group_id.clone(),
            group_state: self.name().into(),
            group_epoch: self.epoch,
            assignment_epoch: self.target_epoch,
            topology: self.topology.as_ref().map(|topology| describe_topology(topology, configured)),
            members: self.members.iter().map(|(id, member)| self.describe_member(id, member)).collect(),
            assignor_name: Some(assignor::NAME.into()),
            ..DescribedGroup::default()
        }
    }

    fn describe_member(&self, member_id: &StrBytes, member: &Member) -> DescribedMember {
        let metadata = member.metadata.clone();
        DescribedMember {
            member_id: member_id.clone(),
            member_epoch: member.current.epoch,
            instance_id: metadata.instance_id,
            rack_id: metadata.rack_id,
            client_id: metadata.client_id,
            client_host: metadata.client_host,
            topology_epoch: metadata.topology_epoch,
            process_id: metadata.process_id,
            user_endpoint: metadata.user_endpoint,
            client_tags: metadata.client_tags,
            task_offsets: offsets(&member.offsets),
            task_end_offsets: offsets(&member.end_offsets),
            assignment: tasks::assignment(&member.current.assigned),
            target_assignment: self
                .target
                .get(member_id)
                .map(|target| tasks::assignment(target))
                .unwrap_or_default(),
            is_classic: false,
        }
    }
}

/// Converts the topology for a describe response. Lists are sorted, and internal topics show their partition counts
/// once they exist.
fn describe_topology(topology: &GroupTopology, configured: Option<&ConfiguredTopology>) -> DescribedTopology {
    let names = |names: &[StrBytes]| {
        let mut names = names.to_vec();
        names.sort();
        names
    };
    let internal = |topics: &[TopicInfo]| {
        let mut topics = topics.to_vec();
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        for topic in &mut topics {
            let count = configured.and_then(|configured| configured.counts.get(&topic.name));
            topic.partitions = count.copied().unwrap_or(topic.partitions);
        }
        topics
    };
    let subtopology = |sub: &Subtopology| DescribedSubtopology {
        subtopology_id: sub.subtopology_id.clone(),
        source_topics: names(&sub.source_topics),
        repartition_sink_topics: names(&sub.repartition_sink_topics),
        state_changelog_topics: internal(&sub.state_changelog_topics),
        repartition_source_topics: internal(&sub.repartition_source_topics),
    };

    let subtopologies = Some(topology.subtopologies().iter().map(subtopology).collect());
    DescribedTopology { epoch: topology.epoch(), subtopologies }
}

fn offsets(offsets: &BTreeMap<TaskId, i64>) -> Vec<TaskOffset> {
    let offset = |((id, partition), offset): (&TaskId, &i64)| TaskOffset {
        subtopology_id: id.clone(),
        partition: *partition,
        offset: *offset,
    };
    offsets.iter().map(offset).collect()
}
