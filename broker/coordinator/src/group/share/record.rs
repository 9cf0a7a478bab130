//! Encodes changes to a share group's state as log records, and replays those records to rebuild the state.

use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;
use wire::records::group::{GroupRecord, TargetPartitions};
use wire::records::share_group::*;

use crate::group::classic::Client;
use crate::group::consumer::{by_topic, from_target};
use crate::group::members::{Difference, differences};

use super::members::Member;
use super::state::{InitializedTopic, ShareGroupState};

/// Kafka's code for the `STABLE` member state. It is written for every share group member, because these members
/// never wait for a revocation.
const STABLE: i8 = 0;

/// Returns the log records that turn the group state `former` into `next`. A default state means that the group
/// does not exist.
pub(crate) fn changes(
    group_id: &StrBytes,
    former: &ShareGroupState,
    next: &ShareGroupState,
) -> Vec<GroupRecord> {
    let group_id = group_id.clone();
    let exists = next.exists();
    let mut records = Vec::new();
    let (removed, changed): (Vec<_>, Vec<_>) =
        former.members.differences(&next.members).into_iter().partition(|it| it.after.is_none());

    // Kafka's coordinator requires a removed member's tombstones in this order when it replays the log.
    for Difference { member_id, .. } in removed {
        let group_id = || group_id.clone();
        let member_id = || member_id.clone();
        let current = ShareGroupCurrentMemberAssignmentKey { group_id: group_id(), member_id: member_id() };
        let target = ShareGroupTargetAssignmentMemberKey { group_id: group_id(), member_id: member_id() };
        let metadata = ShareGroupMemberMetadataKey { group_id: group_id(), member_id: member_id() };
        records.extend([
            GroupRecord::ShareGroupCurrentMemberAssignment(current, None),
            GroupRecord::ShareGroupTargetAssignmentMember(target, None),
            GroupRecord::ShareGroupMemberMetadata(metadata, None),
        ]);
    }

    for Difference { member_id, before, after: member } in changed {
        let member_id = member_id.clone();
        let key = ShareGroupMemberMetadataKey { group_id: group_id.clone(), member_id: member_id.clone() };
        let metadata = member.map(ShareGroupMemberMetadataValue::from);
        if metadata != before.map(Into::into) {
            records.push(GroupRecord::ShareGroupMemberMetadata(key, metadata));
        }
        let key = ShareGroupCurrentMemberAssignmentKey { group_id: group_id.clone(), member_id };
        let current = member.map(ShareGroupCurrentMemberAssignmentValue::from);
        if current != before.map(Into::into) {
            records.push(GroupRecord::ShareGroupCurrentMemberAssignment(key, current));
        }
    }

    // Write the changed target assignments of current members, tombstones first. A member that left and rejoined
    // gets a tombstone, because it has no target until the next assignment.
    let mut targets = differences(&former.target, &next.target);
    targets.retain(|it| next.members.contains(it.member_id));
    targets.sort_by_key(|it| it.after.is_some());
    for Difference { member_id, after: partitions, .. } in targets {
        let member_id = member_id.clone();
        let key = ShareGroupTargetAssignmentMemberKey { group_id: group_id.clone(), member_id };
        let value = partitions.map(|partitions| ShareGroupTargetAssignmentMemberValue {
            topic_partitions: by_topic(partitions, |topic_id, partitions| TargetPartitions {
                topic_id,
                partitions,
            }),
        });
        records.push(GroupRecord::ShareGroupTargetAssignmentMember(key, value));
    }

    if former.target_epoch != next.target_epoch {
        let key = ShareGroupTargetAssignmentMetadataKey { group_id: group_id.clone() };
        let value = ShareGroupTargetAssignmentMetadataValue {
            assignment_epoch: next.target_epoch,
            assignment_timestamp: next.target_at,
        };
        records.push(GroupRecord::ShareGroupTargetAssignmentMetadata(key, exists.then_some(value)));
    }

    if (&former.initialized, &former.deleting) != (&next.initialized, &next.deleting) {
        let key = ShareGroupStatePartitionMetadataKey { group_id: group_id.clone() };
        records.push(GroupRecord::ShareGroupStatePartitionMetadata(key, exists.then(|| partitions(next))));
    }

    // Write the group metadata record last. It may be the group's tombstone, and any record after the tombstone would
    // recreate the group on replay.
    if (former.epoch, former.topics_hash) != (next.epoch, next.topics_hash) {
        let value = ShareGroupMetadataValue { epoch: next.epoch, metadata_hash: next.topics_hash };
        records.push(GroupRecord::ShareGroupMetadata(
            ShareGroupMetadataKey { group_id },
            exists.then_some(value),
        ));
    }
    records
}

fn partitions(state: &ShareGroupState) -> ShareGroupStatePartitionMetadataValue {
    let initialized = state.initialized.iter().map(|(topic_id, initialized)| SharedTopic {
        topic_id: *topic_id,
        topic_name: initialized.name.clone(),
        partitions: initialized.partitions.iter().copied().collect(),
    });
    let deleting = state.deleting.iter();
    ShareGroupStatePartitionMetadataValue {
        initializing_topics: Vec::new(),
        initialized_topics: initialized.collect(),
        deleting_topics: deleting
            .map(|(topic_id, name)| ForgottenTopic { topic_id: *topic_id, topic_name: name.clone() })
            .collect(),
    }
}

impl From<&Member> for ShareGroupMemberMetadataValue {
    fn from(member: &Member) -> Self {
        Self {
            rack_id: member.rack_id.clone(),
            client_id: member.client.id.clone(),
            client_host: member.client.host.clone(),
            subscribed_topic_names: member.topics.iter().cloned().collect(),
        }
    }
}

impl From<&Member> for ShareGroupCurrentMemberAssignmentValue {
    fn from(member: &Member) -> Self {
        let of_topic = |topic_id, partitions| TargetPartitions { topic_id, partitions };
        Self {
            member_epoch: member.epoch,
            previous_member_epoch: member.previous_epoch,
            state: STABLE,
            assigned_partitions: by_topic(&member.assigned, of_topic),
        }
    }
}

impl ShareGroupState {
    /// Applies a share group record, and ignores other types.
    pub(crate) fn replay(&mut self, record: GroupRecord) {
        match record {
            GroupRecord::ShareGroupMetadata(_, value) => {
                let value = value.unwrap_or_default();
                (self.epoch, self.topics_hash) = (value.epoch, value.metadata_hash);
            }
            GroupRecord::ShareGroupMemberMetadata(key, Some(value)) => {
                self.members.upsert(key.member_id, |member| {
                    member.rack_id = value.rack_id;
                    member.client = Client { id: value.client_id, host: value.client_host };
                    member.topics = value.subscribed_topic_names.into_iter().collect();
                });
            }
            GroupRecord::ShareGroupMemberMetadata(key, None) => {
                self.members.remove(&key.member_id);
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, Some(value)) => {
                self.members.upsert(key.member_id, |member| {
                    (member.epoch, member.previous_epoch) = (value.member_epoch, value.previous_member_epoch);
                    member.assigned = from_target(&value.assigned_partitions);
                });
            }
            GroupRecord::ShareGroupTargetAssignmentMetadata(_, value) => {
                let value = value.unwrap_or_default();
                (self.target_epoch, self.target_at) = (value.assignment_epoch, value.assignment_timestamp);
            }
            GroupRecord::ShareGroupTargetAssignmentMember(key, Some(value)) => {
                self.target.insert(key.member_id, Arc::new(from_target(&value.topic_partitions)));
            }
            GroupRecord::ShareGroupTargetAssignmentMember(key, None) => {
                self.target.remove(&key.member_id);
            }
            GroupRecord::ShareGroupStatePartitionMetadata(_, value) => {
                let value = value.unwrap_or_default();
                let initialized = value.initialized_topics.into_iter().map(|topic| {
                    let partitions = topic.partitions.into_iter().collect();
                    (topic.topic_id, InitializedTopic { name: topic.topic_name, partitions })
                });
                self.initialized = Arc::new(initialized.collect());
                let deleting = value.deleting_topics.into_iter();
                self.deleting = deleting.map(|topic| (topic.topic_id, topic.topic_name)).collect();
            }
            _ => {}
        }
    }
}
