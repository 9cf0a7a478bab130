//! Online migration of a group between the classic and consumer protocols.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;
use wire::records::group::GroupRecord;

use super::classic::{self, ClassicGroup, Phase, State};
use super::consumer::{self, ClassicMetadata, ConsumerGroup, GroupState};
use super::subscription::{CONSUMER, Subscription, read_assignment};
use super::{Context, Step, Topics};
use crate::journal::Millis;

impl ClassicGroup {
    /// The group for a first member that speaks the newer protocol. `None` where the members are no
    /// consumers, or not such that the coordinator understands them.
    pub(super) fn upgrade(&mut self, context: &Context<'_>) -> Option<ConsumerGroup> {
        if self.protocol_type.as_deref() != Some(CONSUMER)
            || self.members.len() > context.config.consumer_group_size_max
            || !context.topics.protocol_settings(&self.id).migration_policy.allows_upgrade()
        {
            return None;
        }
        let mut state =
            GroupState { epoch: self.generation, target_epoch: self.generation, ..GroupState::default() };
        for (member_id, member) in &self.members {
            let upgraded = self.upgraded(member, context.topics)?;
            state.target.insert(member_id.clone(), upgraded.assigned.clone());
            state.members.insert(member_id.clone(), upgraded);
        }
        // Members that wait for the rebalance no longer need to.
        for (member_id, member) in &mut self.members {
            std::mem::take(&mut member.phase).refuse(member_id, ResponseError::RebalanceInProgress);
        }
        tracing::info!(group = %self.id, "upgraded group from classic to consumer protocol");
        Some(ConsumerGroup::upgraded(self.id.clone(), state, context))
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
            terms: Some(ClassicMetadata {
                session_timeout_ms: member.session_timeout_ms,
                protocols: member.protocols.clone(),
            }),
            epoch: self.generation,
            former_epoch: self.generation,
            assignment_epochs: assigned.iter().map(|partition| (*partition, self.generation)).collect(),
            assigned,
            ..consumer::Member::default()
        })
    }
}

impl ConsumerGroup {
    /// Converts the group to a classic one once no member uses the consumer protocol.
    pub(super) fn downgrade(&self, context: &mut Context<'_>) -> ClassicGroup {
        let mut group = ClassicGroup::new(self.id.clone(), context.wall);
        // The departure that causes the downgrade has raised the group epoch, but no member has seen that.
        group.generation = self.state.target_epoch;
        group.protocol_type = Some(CONSUMER.into());
        group.state = State::Stable;
        for (member_id, member) in &self.state.members {
            let terms = member.terms.clone().unwrap_or_default();
            let member = classic::Member {
                instance_id: member.instance_id.clone(),
                client: member.client.clone(),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                session_timeout_ms: terms.session_timeout_ms,
                expires_at: context.now + Millis::from(terms.session_timeout_ms),
                protocols: terms.protocols,
                // It reads on until it joins.
                assignment: member.classic_assignment(context.topics),
                phase: Phase::Idle,
                newcomer: false,
            };
            group.members.insert(member_id.clone(), member);
        }
        group.leader = group.members.keys().next().cloned();
        group.protocol = group.choose_protocol();
        tracing::info!(group = %self.id, "downgraded group from consumer to classic protocol");
        let mut records = self.all_tombstones();
        records.push(group.record());
        context.append(records, Step::Nothing);
        group.rebalance(context);
        group
    }

    /// The tombstones of the group's members, and then its own.
    pub(super) fn all_tombstones(&self) -> Vec<GroupRecord> {
        let mut records = consumer::changes(&self.id, &self.state, &GroupState::default());
        records.extend(consumer::tombstones(&self.id));
        records
    }
}
