//! Routes the requests of streams groups to their group.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use wire::messages::streams::StreamsGroupTopologyDescriptionUpdateRequest;

use super::state::JOIN_EPOCH;
use super::{Heartbeat, StreamsError, StreamsGroup};
use crate::group::Groups;
use crate::group::kind::Kind;
use crate::journal::Millis;

impl Groups {
    /// Handles a `StreamsGroupHeartbeat` that has already passed
    /// [`check_streams_heartbeat`](super::check_streams_heartbeat). Responds once the resulting changes are
    /// committed.
    pub fn streams_heartbeat(&mut self, heartbeat: Heartbeat, now: Millis) {
        let group_id = heartbeat.request.group_id.clone();
        let joins = heartbeat.request.member_epoch == JOIN_EPOCH;
        if joins {
            self.find_or_create(&group_id, now);
        } else if self.find(&group_id).is_none() {
            return heartbeat.reply.send(not_found().into());
        }

        self.step(&group_id, now, |kind, context| match kind {
            Kind::Streams(group) => {
                group.heartbeat(heartbeat, context);
            }
            // Convert an empty classic group to a streams group if the joining member is accepted. The group keeps
            // its committed offsets.
            Kind::Classic(classic) if joins && classic.members.is_empty() => {
                let mut group = StreamsGroup::new(classic.id.clone(), Arc::default());
                if group.heartbeat(heartbeat, context) {
                    kind.replace(Kind::Streams(group), context);
                }
            }
            Kind::Classic(_) | Kind::Consumer(_) | Kind::Share(_) => heartbeat.reply.send(not_found().into()),
        });
        self.remove_if_unused(&group_id);
    }

    /// Handles `StreamsGroupTopologyDescriptionUpdate` by storing the description that a member has sent.
    ///
    /// # Errors
    /// If the group or member is unknown, the topology epoch is not current, or the description is invalid.
    pub fn update_topology_description(
        &mut self,
        request: StreamsGroupTopologyDescriptionUpdateRequest,
    ) -> Result<(), StreamsError> {
        let kind = self.groups.get_mut(&request.group_id).map(|group| &mut group.kind);
        let Some(Kind::Streams(StreamsGroup { state, description, .. })) = kind else {
            return Err(not_found());
        };
        if !state.members.contains(&request.member_id) {
            return Err(StreamsError::unknown_member());
        }
        if state.topology.as_ref().is_none_or(|topology| topology.epoch() != request.topology_epoch) {
            return Err(StreamsError::invalid_request("The topology epoch is not the group's current one."));
        }
        description.store(request.topology_description)
    }
}

fn not_found() -> StreamsError {
    StreamsError::new(ResponseError::GroupIdNotFound, "There is no streams group with this id.")
}
