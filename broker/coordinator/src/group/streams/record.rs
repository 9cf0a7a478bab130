//! Encodes changes to a streams group's state as log records, and replays those records to rebuild the state.

use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;
use wire::messages::streams::TaskIds;
use wire::records::streams_group::{
    CurrentAssignmentValue, CurrentTasks, GroupKey, MemberKey, MetadataValue, StreamsGroupRecord as Record,
    TargetAssignmentMetadataValue,
};

use super::state::{AssignmentInputs, CurrentAssignment, StreamsState};
use super::tasks::{self, ROLES, Role, Tasks};
use super::topology::GroupTopology;
use crate::group::consumer::{MemberState, with_epochs};
use crate::group::members::{Difference, differences};

/// Kafka's numbers for the member states.
const STATES: [(i8, MemberState); 3] =
    [(1, MemberState::Stable), (2, MemberState::Revoking), (3, MemberState::Waiting)];

/// The records that turn `former` into `next`, in the order that Kafka requires on replay.
pub(crate) fn changes(group_id: &StrBytes, former: &StreamsState, next: &StreamsState) -> Vec<Record> {
    let group = || GroupKey { group_id: group_id.clone() };
    let key = |member_id: &StrBytes| MemberKey { group_id: group_id.clone(), member_id: member_id.clone() };
    let mut records = Vec::new();
    let (removed, changed): (Vec<_>, Vec<_>) =
        former.members.differences(&next.members).into_iter().partition(|it| it.after.is_none());
    let changed = changed.iter().filter_map(|it| Some((it.member_id, it.before, it.after?)));

    for Difference { member_id: id, .. } in removed {
        records.push(Record::CurrentAssignment(key(id), None));
        records.push(Record::TargetAssignment(key(id), None));
        records.push(Record::MemberMetadata(key(id), None));
    }

    for (id, before, member) in changed.clone() {
        if before.is_none_or(|before| before.metadata != member.metadata) {
            records.push(Record::MemberMetadata(key(id), Some(member.metadata.clone())));
        }
    }

    if let (None, Some(topology)) = (&former.topology, &next.topology) {
        records.push(Record::Topology(group(), Some(topology.definition.clone())));
    }

    if former.epoch != next.epoch {
        let value = MetadataValue {
            epoch: next.epoch,
            metadata_hash: next.inputs.topics_hash,
            validated_topology_epoch: next.inputs.validated_topology_epoch.unwrap_or(-1),
            last_assignment_configs: Some(next.inputs.configs.clone()),
            ..MetadataValue::default()
        };
        records.push(Record::Metadata(group(), Some(value)));
    }

    // Write the changed target assignments of current members, tombstones first. A member that left and rejoined
    // gets a tombstone, because it has no target until the next assignment.
    let mut targets = differences(&former.target, &next.target);
    targets.retain(|it| next.members.contains(it.member_id));
    targets.sort_by_key(|it| it.after.is_some());
    for Difference { member_id, after: target, .. } in targets {
        records.push(Record::TargetAssignment(key(member_id), target.map(tasks::assignment)));
    }

    if former.target_epoch != next.target_epoch {
        let value = TargetAssignmentMetadataValue {
            assignment_epoch: next.target_epoch,
            assignment_timestamp: next.target_at,
        };
        records.push(Record::TargetAssignmentMetadata(group(), Some(value)));
    }

    for (id, before, member) in changed {
        if before.is_none_or(|before| before.current != member.current) {
            records.push(Record::CurrentAssignment(key(id), Some(member.current.value())));
        }
    }
    records
}

/// The tombstones that delete an empty group.
pub(crate) fn tombstones(group_id: &StrBytes) -> Vec<Record> {
    let group = || GroupKey { group_id: group_id.clone() };
    vec![
        Record::TargetAssignmentMetadata(group(), None),
        Record::Metadata(group(), None),
        Record::Topology(group(), None),
    ]
}

impl StreamsState {
    pub(super) fn replay(&mut self, record: Record) {
        match record {
            Record::Metadata(_, value) => {
                let value = value.unwrap_or_default();
                self.epoch = value.epoch;
                self.inputs = AssignmentInputs {
                    topics_hash: value.metadata_hash,
                    validated_topology_epoch: Some(value.validated_topology_epoch)
                        .filter(|epoch| *epoch != -1),
                    configs: value.last_assignment_configs.unwrap_or_default(),
                };
            }
            Record::Topology(_, value) => {
                self.topology = value.map(|value| Arc::new(GroupTopology::new(value)))
            }
            Record::MemberMetadata(key, Some(mut value)) => {
                value.client_tags.sort_by(|one, other| one.key.cmp(&other.key));
                self.members.upsert(key.member_id, |member| member.metadata = value);
            }
            Record::MemberMetadata(key, None) => {
                self.members.remove(&key.member_id);
            }
            Record::CurrentAssignment(key, Some(value)) => {
                self.members
                    .upsert(key.member_id, |member| member.current = CurrentAssignment::from_value(value));
            }
            // Ignore this tombstone. The member is removed by its metadata tombstone, which comes later in the log.
            Record::CurrentAssignment(_, None) => {}
            Record::TargetAssignmentMetadata(_, value) => {
                let value = value.unwrap_or_default();
                (self.target_epoch, self.target_at) = (value.assignment_epoch, value.assignment_timestamp);
            }
            Record::TargetAssignment(key, Some(value)) => {
                let tasks =
                    tasks::from_lists([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks]);
                self.target.insert(key.member_id, Arc::new(tasks));
            }
            Record::TargetAssignment(key, None) => {
                self.target.remove(&key.member_id);
            }
        }
    }
}

impl CurrentAssignment {
    fn value(&self) -> CurrentAssignmentValue {
        let [active_tasks, standby_tasks, warmup_tasks] = ROLES.map(|role| self.list(&self.assigned, role));
        let [active, standby, warmup] = ROLES.map(|role| self.list(&self.revoking, role));
        CurrentAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: STATES.iter().find(|(_, state)| *state == self.state).map_or(0, |(code, _)| *code),
            active_tasks,
            standby_tasks,
            warmup_tasks,
            active_tasks_pending_revocation: active,
            standby_tasks_pending_revocation: standby,
            warmup_tasks_pending_revocation: warmup,
        }
    }

    fn list(&self, tasks: &Tasks, role: Role) -> Vec<CurrentTasks> {
        let with_epochs = |TaskIds { subtopology_id, partitions }| {
            let epoch =
                |partition: &i32| self.assignment_epochs.get(&(subtopology_id.clone(), *partition)).copied();
            let assignment_epochs = partitions.iter().filter(|_| role == Role::Active).map(epoch).collect();
            CurrentTasks { subtopology_id, partitions, assignment_epochs }
        };
        tasks::list(tasks, &[role]).into_iter().map(with_epochs).collect()
    }

    fn from_value(value: CurrentAssignmentValue) -> Self {
        let mut current = Self {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: STATES
                .iter()
                .find(|(code, _)| *code == value.state)
                .map_or(MemberState::Waiting, |(_, state)| *state),
            ..Self::default()
        };
        current.assigned = current.read([value.active_tasks, value.standby_tasks, value.warmup_tasks]);
        current.revoking = current.read([
            value.active_tasks_pending_revocation,
            value.standby_tasks_pending_revocation,
            value.warmup_tasks_pending_revocation,
        ]);
        current
    }

    /// Reads the active, standby and warm-up task lists, and records the assignment epochs of the active tasks.
    fn read(&mut self, lists: [Vec<CurrentTasks>; 3]) -> Tasks {
        let mut tasks = Tasks::new();
        for (role, ids) in
            ROLES.into_iter().zip(&lists).flat_map(|(role, list)| list.iter().map(move |ids| (role, ids)))
        {
            for (partition, epoch) in
                with_epochs(&ids.partitions, ids.assignment_epochs.as_deref(), self.epoch)
            {
                let task = (ids.subtopology_id.clone(), partition);
                if role == Role::Active {
                    self.assignment_epochs.insert(task.clone(), epoch);
                }
                tasks.insert((role, task));
            }
        }
        tasks
    }
}
