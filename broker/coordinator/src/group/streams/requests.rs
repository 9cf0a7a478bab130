//! Routes the requests of streams groups to their group.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::messages::streams::{DescribedGroup, StreamsGroupTopologyDescriptionUpdateRequest};

use super::state::JOINS;
use super::{Heartbeat, StreamsError, StreamsGroup};
use crate::group::Groups;
use crate::group::kind::Kind;
use crate::journal::Millis;

impl Groups {
    /// StreamsGroupHeartbeat, after [`check_streams_heartbeat`](super::check_streams_heartbeat). The response
    /// comes when the log has what the member has changed.
    pub fn streams_heartbeat(&mut self, heartbeat: Heartbeat, now: Millis) {
        let (group_id, joins) = (heartbeat.request.group_id.clone(), heartbeat.request.member_epoch == JOINS);
        if joins {
            self.group(&group_id, now);
        } else if !self.groups.contains_key(&group_id) {
            return heartbeat.reply.send(not_found().into());
        }
        self.step(&group_id, now, |group, context| match group.as_streams(joins) {
            Some(group) => group.heartbeat(heartbeat, context),
            None => heartbeat.reply.send(not_found().into()),
        });
        self.remove_if_unheard_of(&group_id);
    }

    /// StreamsGroupDescribe, for one group.
    #[must_use]
    pub fn describe_streams_group(
        &self,
        group_id: &StrBytes,
        with_description: bool,
    ) -> Option<DescribedGroup> {
        let Kind::Streams(group) = &self.groups.get(group_id)?.kind else { return None };
        let mut described = group.describe();
        if with_description {
            group.description.attach(&mut described);
        }
        Some(described)
    }

    /// StreamsGroupTopologyDescriptionUpdate.
    ///
    /// # Errors
    /// Unless a member describes the group's current topology.
    pub fn update_topology_description(
        &mut self,
        request: StreamsGroupTopologyDescriptionUpdateRequest,
    ) -> Result<(), StreamsError> {
        let kind = self.groups.get_mut(&request.group_id).map(|group| &mut group.kind);
        let Some(Kind::Streams(StreamsGroup { state, description, .. })) = kind else {
            return Err(not_found());
        };
        if !state.members.contains_key(&request.member_id) {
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
