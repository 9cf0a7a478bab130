//! Encodes changes to a consumer group's state as log records, and replays those records to rebuild the state.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;
use wire::records::group::{
    ClassicMemberMetadata, ClassicProtocol, ConsumerGroupCurrentMemberAssignmentKey,
    ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataKey,
    ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataKey, ConsumerGroupMetadataValue,
    ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue,
    ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue, CurrentPartitions,
    GroupRecord, TargetPartitions,
};

use crate::group::classic::{Client, protocol};
use crate::group::members::{self, Difference};

use super::assignor::{Assignor, Partitions};
use super::classic_member::ClassicMetadata;
use super::state::{GroupState, Matches, Member, MemberState};

/// Returns the log records that turn the group state `former` into `next` when replayed.
pub(crate) fn changes(group_id: &StrBytes, former: &GroupState, next: &GroupState) -> Vec<GroupRecord> {
    let mut records = Vec::new();
    let (removed, changed): (Vec<_>, Vec<_>) =
        former.members.differences(&next.members).into_iter().partition(|it| it.after.is_none());

    // Kafka's coordinator requires a removed member's tombstones in this order when it replays the log.
    for difference in removed {
        let group_id = || group_id.clone();
        let member_id = || difference.member_id.clone();
        let current =
            ConsumerGroupCurrentMemberAssignmentKey { group_id: group_id(), member_id: member_id() };
        let target = ConsumerGroupTargetAssignmentMemberKey { group_id: group_id(), member_id: member_id() };
        let metadata = ConsumerGroupMemberMetadataKey { group_id: group_id(), member_id: member_id() };
        records.extend([
            GroupRecord::ConsumerGroupCurrentMemberAssignment(current, None),
            GroupRecord::ConsumerGroupTargetAssignmentMember(target, None),
            GroupRecord::ConsumerGroupMemberMetadata(metadata, None),
        ]);
    }

    for (regular_expression, matches) in differences(&former.patterns, &next.patterns) {
        let key = ConsumerGroupRegularExpressionKey { group_id: group_id.clone(), regular_expression };
        records.push(GroupRecord::ConsumerGroupRegularExpression(key, matches.map(Into::into)));
    }

    for Difference { member_id, before, after: member } in changed {
        let member_id = member_id.clone();
        let key = ConsumerGroupMemberMetadataKey { group_id: group_id.clone(), member_id: member_id.clone() };
        let metadata = member.map(ConsumerGroupMemberMetadataValue::from);
        if metadata != before.map(Into::into) {
            records.push(GroupRecord::ConsumerGroupMemberMetadata(key, metadata));
        }
        let key = ConsumerGroupCurrentMemberAssignmentKey { group_id: group_id.clone(), member_id };
        let current = member.map(ConsumerGroupCurrentMemberAssignmentValue::from);
        if current != before.map(Into::into) {
            records.push(GroupRecord::ConsumerGroupCurrentMemberAssignment(key, current));
        }
    }

    if (former.epoch, former.topics_hash) != (next.epoch, next.topics_hash) {
        let value = ConsumerGroupMetadataValue { epoch: next.epoch, metadata_hash: next.topics_hash };
        records.push(GroupRecord::ConsumerGroupMetadata(group_key(group_id), Some(value)));
    }

    for Difference { member_id, after: partitions, .. } in members::differences(&former.target, &next.target)
    {
        if partitions.is_none() && former.members.contains(member_id) && !next.members.contains(member_id) {
            continue;
        }
        let member_id = member_id.clone();
        let key = ConsumerGroupTargetAssignmentMemberKey { group_id: group_id.clone(), member_id };
        let value = partitions.map(|partitions| ConsumerGroupTargetAssignmentMemberValue {
            topic_partitions: by_topic(partitions, |topic_id, partitions| TargetPartitions {
                topic_id,
                partitions,
            }),
        });
        records.push(GroupRecord::ConsumerGroupTargetAssignmentMember(key, value));
    }

    if former.target_epoch != next.target_epoch {
        let key = ConsumerGroupTargetAssignmentMetadataKey { group_id: group_id.clone() };
        let value = ConsumerGroupTargetAssignmentMetadataValue {
            assignment_epoch: next.target_epoch,
            assignment_timestamp: next.target_at,
        };
        records.push(GroupRecord::ConsumerGroupTargetAssignmentMetadata(key, Some(value)));
    }
    records
}

/// The tombstones that delete an empty group.
pub(crate) fn tombstones(group_id: &StrBytes) -> Vec<GroupRecord> {
    let target = ConsumerGroupTargetAssignmentMetadataKey { group_id: group_id.clone() };
    vec![
        GroupRecord::ConsumerGroupTargetAssignmentMetadata(target, None),
        GroupRecord::ConsumerGroupMetadata(group_key(group_id), None),
    ]
}

fn group_key(group_id: &StrBytes) -> ConsumerGroupMetadataKey {
    ConsumerGroupMetadataKey { group_id: group_id.clone() }
}

/// The keys that differ between the maps, each with its value in `next`.
fn differences<'a, V: PartialEq>(
    former: &'a BTreeMap<StrBytes, V>,
    next: &'a BTreeMap<StrBytes, V>,
) -> impl Iterator<Item = (StrBytes, Option<&'a V>)> {
    let gone = former.keys().filter(|key| !next.contains_key(*key)).map(|key| (key.clone(), None));
    let changed = next.iter().filter(|(key, value)| former.get(*key) != Some(*value));
    gone.chain(changed.map(|(key, value)| (key.clone(), Some(value))))
}

/// Groups partitions by topic.
pub(crate) fn by_topic<T>(partitions: &Partitions, of_topic: impl Fn(TopicId, Vec<i32>) -> T) -> Vec<T> {
    let mut topics = BTreeMap::<TopicId, Vec<i32>>::new();
    for (topic, partition) in partitions {
        topics.entry(*topic).or_default().push(*partition);
    }
    topics.into_iter().map(|(topic, partitions)| of_topic(topic, partitions)).collect()
}

/// Converts a record to the encoding of Plimsoll's first release, which numbers member states from 1 and cannot
/// read null classic member metadata.
pub(crate) fn encode_for_first_release(record: &mut GroupRecord) {
    match record {
        GroupRecord::ConsumerGroupMemberMetadata(_, Some(value)) => {
            value.classic_member_metadata.get_or_insert_default();
        }
        GroupRecord::ConsumerGroupCurrentMemberAssignment(_, Some(value)) => value.state += 1,
        _ => {}
    }
}

fn current(partitions: &Partitions, member: &Member) -> Vec<CurrentPartitions> {
    by_topic(partitions, |topic_id, partitions| {
        let epoch = |partition: &i32| member.assignment_epochs.get(&(topic_id, *partition)).copied();
        CurrentPartitions { topic_id, assignment_epochs: partitions.iter().map(epoch).collect(), partitions }
    })
}

/// Pairs each partition with its assignment epoch. Falls back to `member_epoch` for records written before KIP-1251,
/// which have no per-partition epochs.
pub(crate) fn with_epochs<'a>(
    partitions: &'a [i32],
    epochs: Option<&'a [i32]>,
    member_epoch: i32,
) -> impl Iterator<Item = (i32, i32)> {
    let epochs = epochs.filter(|epochs| epochs.len() == partitions.len()).into_iter().flatten().copied();
    partitions.iter().copied().zip(epochs.chain(std::iter::repeat(member_epoch.max(0))))
}

fn from_current(topics: &[CurrentPartitions]) -> Partitions {
    topics.iter().flat_map(|topic| with_topic(topic.topic_id, &topic.partitions)).collect()
}

pub(crate) fn from_target(topics: &[TargetPartitions]) -> Partitions {
    topics.iter().flat_map(|topic| with_topic(topic.topic_id, &topic.partitions)).collect()
}

fn with_topic(topic: TopicId, partitions: &[i32]) -> impl Iterator<Item = (TopicId, i32)> {
    partitions.iter().map(move |partition| (topic, *partition))
}

impl From<&Matches> for ConsumerGroupRegularExpressionValue {
    fn from(matches: &Matches) -> Self {
        let topics = matches.topics.iter().map(|name| name.clone().into()).collect();
        Self { topics, version: matches.version, timestamp: matches.at }
    }
}

impl From<&Member> for ConsumerGroupMemberMetadataValue {
    fn from(member: &Member) -> Self {
        Self {
            instance_id: member.instance_id.clone(),
            rack_id: member.rack_id.clone(),
            client_id: member.client.id.clone(),
            client_host: member.client.host.clone(),
            subscribed_topic_names: member.topics.iter().cloned().collect(),
            subscribed_topic_regex: Some(member.pattern.clone().unwrap_or_default()),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            server_assignor: member.assignor.map(|assignor| assignor.name().into()),
            classic_member_metadata: member.classic_metadata.as_ref().map(Into::into),
        }
    }
}

impl From<&Member> for ConsumerGroupCurrentMemberAssignmentValue {
    fn from(member: &Member) -> Self {
        Self {
            member_epoch: member.epoch,
            previous_member_epoch: member.previous_epoch,
            state: member.state.code(),
            assigned_partitions: current(&member.assigned, member),
            partitions_pending_revocation: current(&member.revoking, member),
        }
    }
}

impl From<&ClassicMetadata> for ClassicMemberMetadata {
    fn from(classic_metadata: &ClassicMetadata) -> Self {
        let protocol = |protocol: &JoinGroupRequestProtocol| ClassicProtocol {
            name: protocol.name.clone(),
            metadata: protocol.metadata.clone(),
        };
        let supported_protocols = classic_metadata.protocols.iter().map(protocol).collect();
        Self { session_timeout_ms: classic_metadata.session_timeout_ms, supported_protocols }
    }
}

impl From<ClassicMemberMetadata> for ClassicMetadata {
    fn from(recorded: ClassicMemberMetadata) -> Self {
        let protocols = recorded.supported_protocols.into_iter();
        let protocols = protocols.map(|known| protocol(known.name, known.metadata)).collect();
        Self { session_timeout_ms: recorded.session_timeout_ms, protocols }
    }
}

impl MemberState {
    /// The member state's code in Kafka's records.
    fn code(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::Revoking => 1,
            Self::Waiting => 2,
        }
    }

    /// Decodes the member state. Kafka encodes stable, revoking and waiting as 0, 1 and 2, but Plimsoll's first
    /// release used 1, 2 and 3. To read both, a revoking member is recognized by its partitions pending revocation,
    /// which leaves the other codes unambiguous.
    fn of(value: &ConsumerGroupCurrentMemberAssignmentValue) -> Self {
        match value.state {
            _ if !value.partitions_pending_revocation.is_empty() => Self::Revoking,
            0 | 1 => Self::Stable,
            _ => Self::Waiting,
        }
    }
}

impl GroupState {
    /// Applies a consumer group record, and ignores other types.
    pub(crate) fn replay(&mut self, record: GroupRecord) {
        match record {
            GroupRecord::ConsumerGroupMetadata(_, value) => {
                let value = value.unwrap_or_default();
                (self.epoch, self.topics_hash) = (value.epoch, value.metadata_hash);
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, Some(value)) => {
                self.members.upsert(key.member_id, |member| member.describe(value));
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, None) => {
                self.members.remove(&key.member_id);
            }
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, Some(value)) => {
                self.members.upsert(key.member_id, |member| member.assign(&value));
            }
            // Ignore this tombstone: the member is removed by its ConsumerGroupMemberMetadata tombstone.
            GroupRecord::ConsumerGroupCurrentMemberAssignment(_, None) => {}
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(_, value) => {
                let value = value.unwrap_or_default();
                (self.target_epoch, self.target_at) = (value.assignment_epoch, value.assignment_timestamp);
            }
            GroupRecord::ConsumerGroupTargetAssignmentMember(key, Some(value)) => {
                self.target.insert(key.member_id, Arc::new(from_target(&value.topic_partitions)));
            }
            GroupRecord::ConsumerGroupTargetAssignmentMember(key, None) => {
                self.target.remove(&key.member_id);
            }
            GroupRecord::ConsumerGroupRegularExpression(key, Some(value)) => {
                let topics = value.topics.iter().map(|name| name.as_str().to_owned()).collect();
                let matches = Matches { topics, version: value.version, at: value.timestamp };
                self.patterns.insert(key.regular_expression, matches);
            }
            GroupRecord::ConsumerGroupRegularExpression(key, None) => {
                self.patterns.remove(&key.regular_expression);
            }
            _ => {}
        }
    }
}

impl Member {
    fn describe(&mut self, value: ConsumerGroupMemberMetadataValue) {
        self.instance_id = value.instance_id;
        self.rack_id = value.rack_id;
        self.client = Client { id: value.client_id, host: value.client_host };
        self.topics = value.subscribed_topic_names.into_iter().collect();
        self.pattern = value.subscribed_topic_regex.filter(|pattern| !pattern.is_empty());
        self.rebalance_timeout_ms = value.rebalance_timeout_ms;
        self.assignor = value.server_assignor.and_then(|name| Assignor::from_name(&name));
        let classic = value.classic_member_metadata.filter(|classic| !classic.supported_protocols.is_empty());
        self.classic_metadata = classic.map(Into::into);
    }

    fn assign(&mut self, value: &ConsumerGroupCurrentMemberAssignmentValue) {
        self.epoch = value.member_epoch;
        self.previous_epoch = value.previous_member_epoch;
        self.state = MemberState::of(value);
        self.assigned = from_current(&value.assigned_partitions);
        self.revoking = from_current(&value.partitions_pending_revocation);
        self.assignment_epochs.clear();
        for topic in value.assigned_partitions.iter().chain(&value.partitions_pending_revocation) {
            let epochs = with_epochs(&topic.partitions, topic.assignment_epochs.as_deref(), self.epoch);
            self.assignment_epochs
                .extend(epochs.map(|(partition, epoch)| ((topic.topic_id, partition), epoch)));
        }
    }
}
