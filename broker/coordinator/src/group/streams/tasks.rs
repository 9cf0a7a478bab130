//! Tasks and their roles, with conversions from and to the task lists in protocol messages.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;
use wire::messages::streams::{Assignment, StreamsGroupHeartbeatRequest, TaskIds};

/// A subtopology id and an input partition.
pub(super) type TaskId = (StrBytes, i32);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// The task processes records. It is active on only one member at a time.
    Active,
    /// Keeps a replica of the state.
    Standby,
    /// A warm-up replica. The protocol and log records support this role, but the assignor never uses it.
    Warmup,
}

pub(super) const ROLES: [Role; 3] = [Role::Active, Role::Standby, Role::Warmup];

pub(super) type Tasks = BTreeSet<(Role, TaskId)>;

/// Builds a task set from the active, standby and warm-up lists, in the order of [`ROLES`].
pub(super) fn from_lists(lists: [&[TaskIds]; 3]) -> Tasks {
    let mut tasks = Tasks::new();
    for (role, list) in ROLES.into_iter().zip(lists) {
        for ids in list {
            tasks.extend(
                ids.partitions.iter().map(|partition| (role, (ids.subtopology_id.clone(), *partition))),
            );
        }
    }
    tasks
}

/// The tasks that a heartbeat reports as owned; `None` if it omits any of the task lists.
pub(super) fn owned(request: &StreamsGroupHeartbeatRequest) -> Option<Tasks> {
    Some(from_lists([
        request.active_tasks.as_ref()?,
        request.standby_tasks.as_ref()?,
        request.warmup_tasks.as_ref()?,
    ]))
}

/// The tasks whose role is one of `roles`, by subtopology.
pub(super) fn list(tasks: &Tasks, roles: &[Role]) -> Vec<TaskIds> {
    let mut by_subtopology = BTreeMap::<&StrBytes, Vec<i32>>::new();
    for (_, (subtopology, partition)) in tasks.iter().filter(|(role, _)| roles.contains(role)) {
        by_subtopology.entry(subtopology).or_default().push(*partition);
    }
    let ids = |(id, partitions): (&StrBytes, _)| TaskIds { subtopology_id: id.clone(), partitions };
    by_subtopology.into_iter().map(ids).collect()
}

pub(super) fn assignment(tasks: &Tasks) -> Assignment {
    let [active_tasks, standby_tasks, warmup_tasks] = ROLES.map(|role| list(tasks, &[role]));
    Assignment { active_tasks, standby_tasks, warmup_tasks }
}
