//! Changes of a group's type: online migration between the classic and consumer protocols, and the reuse of
//! an empty group by another protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::JoinGroupResponse;
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

use super::classic::{self, ClassicGroup, Join, Phase, State, refusal};
use super::consumer::{self, ClassicMetadata, ConsumerGroup, GroupState};
use super::kind::Kind;
use super::subscription::{CONSUMER, Subscription, has_user_data, read_assignment};
use super::{ConsumerHeartbeat, Context, TopicFilter, Topics};
use crate::journal::{Millis, Reply};

impl Kind {
    /// Handles `JoinGroup`. An empty consumer or streams group is first converted to a classic group.
    pub(super) fn join(&mut self, join: Join, reply: Reply<JoinGroupResponse>, context: &mut Context<'_>) {
        if matches!(self, Self::Consumer(_) | Self::Streams(_)) && self.has_no_members() {
            self.replace(Self::unused(self.id().clone(), context.wall), context);
        }
        match self {
            Self::Classic(group) => group.join(join, reply, context),
            Self::Consumer(group) => group.join(join, reply, context),
            Self::Share(_) | Self::Streams(_) => {
                reply.send(refusal(join.request.member_id, ResponseError::InconsistentGroupProtocol));
            }
        }
    }

    /// Handles ConsumerGroupHeartbeat. An accepted join upgrades a classic group to a consumer group.
    pub(super) fn consumer_heartbeat(
        &mut self,
        heartbeat: ConsumerHeartbeat,
        filter: TopicFilter,
        context: &mut Context<'_>,
    ) {
        let upgraded = match self {
            Self::Consumer(group) => {
                group.heartbeat(heartbeat, filter, context);
                return;
            }
            Self::Classic(group) if heartbeat.request.member_epoch == 0 && group.has_custom_assignor() => {
                let message =
                    "the classic group cannot be upgraded, because an unsupported custom assignor is in use";
                return heartbeat.refuse(ResponseError::GroupIdNotFound, message);
            }
            Self::Classic(group) if heartbeat.request.member_epoch == 0 => group.upgrade(context),
            Self::Classic(_) | Self::Share(_) | Self::Streams(_) => None,
        };
        let Some(mut group) = upgraded else {
            return heartbeat.refuse(ResponseError::GroupIdNotFound, "the group is not a consumer group");
        };

        if group.heartbeat(heartbeat, filter, context) {
            if !self.has_no_members() {
                tracing::info!(group = %group.id, "upgraded group from classic to consumer protocol");
            }
            self.replace(Self::Consumer(group), context);
            self.start_sessions(context);
        }
    }

    /// Converts a consumer group to a classic one once no member uses the consumer protocol. A group whose
    /// downgrade would not fit into a batch stays as it is, and goes on serving its classic members.
    pub(super) fn downgrade_if_all_classic(&mut self, context: &mut Context<'_>) {
        if let Self::Consumer(group) = self
            && group.state.members.are_all_classic()
            && group.state.members.len() <= context.config.group_size_max
            && context.topics.protocol_settings(&group.id).migration_policy.allows_downgrade()
            && group.downgrade_bytes() <= context.records_bytes_max
        {
            let group = group.downgrade(context);
            self.replace(Self::Classic(group), context);
        }
    }
}

impl ClassicGroup {
    /// Whether the members rely on data in their assignments that a consumer group would drop, as Kafka Streams does.
    fn has_custom_assignor(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
            && self.members.iter().any(|(_, member)| has_user_data(member.assignment.clone()))
    }

    /// Converts this group to a consumer group. `None` if the migration policy or size limit forbids it, or
    /// the members' metadata is not in the consumer protocol's format.
    fn upgrade(&self, context: &Context<'_>) -> Option<ConsumerGroup> {
        if self.members.is_empty() {
            return Some(ConsumerGroup::new(self.id.clone(), Arc::default()));
        }
        if self.protocol_type.as_deref() != Some(CONSUMER)
            || self.members.len() > context.config.consumer_group_size_max
            || !context.topics.protocol_settings(&self.id).migration_policy.allows_upgrade()
        {
            return None;
        }
        let mut state =
            GroupState { epoch: self.generation, target_epoch: self.generation, ..GroupState::default() };
        for (member_id, member) in self.members.iter() {
            let upgraded = self.upgraded(member, context.topics)?;
            state.target.insert(member_id.clone(), Arc::new(upgraded.assigned.clone()));
            state.members.insert(member_id.clone(), upgraded);
        }
        Some(ConsumerGroup::new(self.id.clone(), Arc::new(state)))
    }

    fn upgraded(&self, member: &classic::Member, topics: &dyn Topics) -> Option<consumer::Member> {
        let metadata = member.protocols.first().map(|protocol| protocol.metadata.clone())?;
        let assigned = if member.assignment.is_empty() {
            BTreeMap::new()
        } else {
            read_assignment(member.assignment.clone())?
        };
        let partitions = assigned.into_iter().filter_map(|(name, partitions)| {
            let topic = topics.by_name(&name)?.id;
            Some(partitions.into_iter().map(move |partition| (topic, partition)))
        });
        let assigned: BTreeSet<(TopicId, i32)> = partitions.flatten().collect();

        Some(consumer::Member {
            instance_id: member.instance_id.clone(),
            client: member.client.clone(),
            topics: Subscription::read(metadata)?.topics.into_iter().map(StrBytes::from_string).collect(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            classic_metadata: Some(ClassicMetadata {
                session_timeout_ms: member.session_timeout_ms,
                protocols: member.protocols.clone(),
            }),
            epoch: self.generation,
            previous_epoch: self.generation,
            assignment_epochs: assigned.iter().map(|partition| (*partition, self.generation)).collect(),
            assigned,
            ..consumer::Member::default()
        })
    }
}

impl ConsumerGroup {
    /// Roughly the most bytes that a downgrade writes: each member's subscription, assignment and tombstones.
    fn downgrade_bytes(&self) -> usize {
        let size_bytes = |(member_id, member): (&StrBytes, &consumer::Member)| {
            let protocols = member.classic_metadata.iter().flat_map(|classic| &classic.protocols);
            let subscription_bytes =
                protocols.map(|protocol| protocol.metadata.len()).max().unwrap_or_default();
            let id_bytes = self.id.len() + member_id.len() + member.client.id.len();
            2 * subscription_bytes + 8 * member.assigned.len() + 4 * (id_bytes + 64)
        };
        self.state.members.iter().map(size_bytes).sum()
    }

    fn downgrade(&self, context: &mut Context<'_>) -> ClassicGroup {
        let mut group = ClassicGroup::new(self.id.clone(), context.wall);
        // Use the target assignment epoch as the classic generation. The group epoch is unsuitable: it was bumped
        // when the last consumer-protocol member left, so it would not match the generation that the remaining
        // members send in their requests.
        group.generation = self.state.target_epoch;
        group.protocol_type = Some(CONSUMER.into());
        group.state = State::Stable;

        for (member_id, member) in self.state.members.iter() {
            let classic_metadata = member.classic_metadata.clone().unwrap_or_default();
            let member = classic::Member {
                instance_id: member.instance_id.clone(),
                client: member.client.clone(),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                session_timeout_ms: classic_metadata.session_timeout_ms,
                expires_at: context.now + Millis::from(classic_metadata.session_timeout_ms),
                protocols: classic_metadata.protocols,
                // Carry over the member's assignment, because it keeps consuming those partitions until it rejoins.
                assignment: member.classic_assignment(context.topics),
                phase: Phase::Idle,
                is_new: false,
            };
            group.members.insert(member_id.clone(), member);
        }

        group.protocol = group.choose_protocol();
        tracing::info!(group = %self.id, "downgraded group from consumer to classic protocol");
        // Store the group without a leader, so that it also rebalances after a failover.
        group.store();
        group.leader = group.members.keys().next().cloned();
        group.rebalance(context);
        group
    }
}
