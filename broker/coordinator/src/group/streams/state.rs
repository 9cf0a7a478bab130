//! The state of a streams group.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;
use wire::messages::streams::KeyValue;
use wire::records::streams_group::MemberMetadataValue;

use super::configure::ConfiguredTopology;
use super::members::Members;
use super::tasks::{TaskId, Tasks};
use super::topology::GroupTopology;
use crate::group::consumer::MemberState;
use crate::group::members::ByMember;
use crate::journal::Millis;

/// The special member epochs for joining, leaving, and a static member's temporary leave.
pub(super) const JOIN_EPOCH: i32 = 0;
pub(super) const LEAVE_EPOCH: i32 = -1;
pub(super) const STATIC_LEAVE_EPOCH: i32 = -2;

#[derive(Clone, Debug, Default)]
pub(crate) struct StreamsState {
    /// The group epoch, bumped when members, topics or assignor configs change. 0 until the group is first
    /// written.
    pub(super) epoch: i32,
    /// The assignment inputs as of the last group epoch bump, kept to detect changes.
    pub(super) inputs: AssignmentInputs,
    pub(super) topology: Option<Arc<GroupTopology>>,
    pub(super) members: Members,
    /// The group epoch that `target` was computed for, and when it was computed.
    pub(super) target_epoch: i32,
    pub(super) target_at: Millis,
    pub(super) target: ByMember<Tasks>,

    // The remaining fields are kept only in memory and are not persisted.
    /// A cache of the topology resolved against the cluster's topics, with the metadata
    /// [`version`](crate::group::Topics::version) at which it was resolved.
    pub(super) configured: Option<(i64, Arc<ConfiguredTopology>)>,
    /// The end of the initial rebalance delay.
    pub(super) delayed_until: Option<Millis>,
    /// The first member that requested an application shutdown. Cleared when the group becomes empty.
    pub(super) shutdown_by: Option<StrBytes>,
    /// Bumped whenever the tasks served at a member's interactive query endpoint change.
    pub(super) endpoints_epoch: i32,
}

/// The inputs of an assignment, apart from the members.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct AssignmentInputs {
    pub(super) topics_hash: i64,
    /// The topology epoch, if all of the topology's topics exist with the right partition counts.
    pub(super) validated_topology_epoch: Option<i32>,
    pub(super) configs: Vec<KeyValue>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Member {
    pub(super) metadata: MemberMetadataValue,
    pub(super) current: CurrentAssignment,
    /// The task offsets and changelog end offsets that the member reported. They are not persisted.
    pub(super) offsets: Arc<BTreeMap<TaskId, i64>>,
    pub(super) end_offsets: Arc<BTreeMap<TaskId, i64>>,
}

// Implemented manually because the type of `metadata` does not derive `Eq`, although it holds no floats.
impl Eq for Member {}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct CurrentAssignment {
    pub(super) epoch: i32,
    /// The previous member epoch, kept in case the last response was lost.
    pub(super) previous_epoch: i32,
    pub(super) state: MemberState,
    pub(super) assigned: Tasks,
    pub(super) revoking: Tasks,
    /// The epoch in which each active task of `assigned` and `revoking` was assigned.
    pub(super) assignment_epochs: BTreeMap<TaskId, i32>,
}

impl StreamsState {
    pub(super) fn is_reconciled(&self, member: &Member) -> bool {
        member.current.state == MemberState::Stable && member.current.epoch == self.target_epoch
    }

    pub(super) fn remove(&mut self, member_id: &StrBytes) {
        if self.members.remove(member_id).is_none() {
            return;
        }
        self.target.remove(member_id);
        self.epoch += 1;
        if self.members.is_empty() {
            (self.target_epoch, self.target_at) = (self.epoch, 0);
            (self.shutdown_by, self.delayed_until) = (None, None);
        }
    }

    pub(crate) fn name(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.inputs.validated_topology_epoch.is_none() {
            "NotReady"
        } else if self.epoch > self.target_epoch {
            "Assigning"
        } else if self.members.iter().all(|(_, member)| self.is_reconciled(member)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }
}
