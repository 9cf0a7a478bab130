//! Updates a member's metadata from its heartbeat.

use std::collections::BTreeMap;
use std::sync::Arc;

use wire::messages::streams::TaskOffset;
use wire::records::streams_group::MemberMetadataValue;

use super::Heartbeat;
use super::state::{JOIN_EPOCH, Member, STATIC_LEAVE_EPOCH};
use super::tasks::TaskId;
use crate::journal::owned_text;

impl Member {
    /// Applies the fields that the heartbeat sets.
    pub(super) fn updated(&self, Heartbeat { request, client, .. }: &Heartbeat, is_replaced: bool) -> Self {
        let mut member = self.clone();
        let metadata = &mut member.metadata;
        (metadata.client_id, metadata.client_host) = (owned_text(&client.id), owned_text(&client.host));
        metadata.instance_id = request.instance_id.clone().or(metadata.instance_id.take());
        metadata.rack_id = request.rack_id.clone().or(metadata.rack_id.take());
        metadata.process_id = request.process_id.as_ref().unwrap_or(&metadata.process_id).clone();
        metadata.topology_epoch =
            request.topology.as_ref().map_or(metadata.topology_epoch, |given| given.epoch);
        if request.rebalance_timeout_ms != -1 {
            metadata.rebalance_timeout_ms = request.rebalance_timeout_ms;
        }
        if request.member_epoch == JOIN_EPOCH || request.user_endpoint.is_some() {
            metadata.user_endpoint.clone_from(&request.user_endpoint);
        }
        if let Some(tags) = &request.client_tags {
            metadata.client_tags.clone_from(tags);
            metadata.client_tags.sort_by(|one, other| one.key.cmp(&other.key));
        }
        if is_replaced || member.current.epoch == STATIC_LEAVE_EPOCH {
            (member.current.epoch, member.current.previous_epoch) = (JOIN_EPOCH, JOIN_EPOCH);
        }
        member.offsets = request.task_offsets.as_deref().map_or(member.offsets, by_task);
        member.end_offsets = request.task_end_offsets.as_deref().map_or(member.end_offsets, by_task);
        member
    }
}

fn by_task(offsets: &[TaskOffset]) -> Arc<BTreeMap<TaskId, i64>> {
    Arc::new(
        offsets.iter().map(|task| ((task.subtopology_id.clone(), task.partition), task.offset)).collect(),
    )
}

/// Whether a change to a member's metadata requires a new assignment. For a static member, only the fields that
/// affect task placement are compared, so a restart with a different host or client id does not cause a rebalance.
pub(super) fn needs_assignment(former: &MemberMetadataValue, next: &MemberMetadataValue) -> bool {
    if next.instance_id.is_none() {
        return former != next;
    }
    (former.topology_epoch, &former.rack_id, &former.client_tags, &former.process_id)
        != (next.topology_epoch, &next.rack_id, &next.client_tags, &next.process_id)
}
