//! Admits members to a streams group, fences them, and lets them leave.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::messages::streams::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::state::{JOIN_EPOCH, Member, STATIC_LEAVE_EPOCH, StreamsState};
use super::status::{Outcome, StreamsError};
use super::tasks::{Role, Tasks};
use super::{HeartbeatResult, StreamsSettings};
use crate::group::consumer::MemberState;
use crate::journal::owned_text;

impl StreamsState {
    /// Validates the member and returns its existing id, which differs from the request's if a static member
    /// has restarted.
    pub(super) fn admit(
        &self,
        request: &StreamsGroupHeartbeatRequest,
        owned: Option<&Tasks>,
        settings: &StreamsSettings,
    ) -> Outcome<StrBytes> {
        if request.member_epoch != JOIN_EPOCH {
            let current = &self.identify(request)?.current;
            // After a lost response the member sends its previous epoch. Accept that if it owns only tasks
            // that are still assigned to it.
            let is_behind = request.member_epoch == current.previous_epoch
                && request.member_epoch < current.epoch
                && owned.is_some_and(|owned| owned.is_subset(&current.assigned));
            if request.member_epoch != current.epoch && !is_behind {
                let message =
                    "The member epoch is not the current one. The member must give up its tasks and rejoin.";
                return Err(StreamsError::new(ResponseError::FencedMemberEpoch, message));
            }
            return Ok(request.member_id.clone());
        }

        let same_instance =
            request.instance_id.as_ref().and_then(|instance_id| self.members.by_instance(instance_id));
        let former_id = same_instance.unwrap_or(&request.member_id);
        match self.members.get(former_id) {
            None if self.members.len() >= settings.group_size_max => {
                let message = format!(
                    "The streams group has reached its maximum of {} members.",
                    settings.group_size_max
                );
                Err(StreamsError::new(ResponseError::GroupMaxSizeReached, message))
            }
            Some(former) if same_instance.is_some() && former.current.epoch != STATIC_LEAVE_EPOCH => {
                Err(StreamsError::new(
                    ResponseError::UnreleasedInstanceId,
                    "A member still has this group.instance.id.",
                ))
            }
            _ => Ok(former_id.clone()),
        }
    }

    fn identify(&self, request: &StreamsGroupHeartbeatRequest) -> Outcome<&Member> {
        if let Some(instance_id) = &request.instance_id
            && *self.members.by_instance(instance_id).ok_or_else(StreamsError::unknown_member)?
                != request.member_id
        {
            return Err(StreamsError::new(
                ResponseError::FencedInstanceId,
                "Another member has this group.instance.id.",
            ));
        }
        self.members.get(&request.member_id).map(|member| &**member).ok_or_else(StreamsError::unknown_member)
    }

    pub(super) fn leave(&mut self, request: &StreamsGroupHeartbeatRequest) -> Outcome<HeartbeatResult> {
        self.identify(request)?;
        if request.shutdown_application {
            self.shutdown_by.get_or_insert_with(|| owned_text(&request.member_id));
        }
        if request.member_epoch == STATIC_LEAVE_EPOCH {
            // Mark the static member as temporarily gone instead of removing it, so that it keeps its tasks until it
            // returns or its session expires.
            self.members.update(&request.member_id, |Member { current, .. }| {
                (current.epoch, current.state, current.revoking) =
                    (STATIC_LEAVE_EPOCH, MemberState::Stable, Tasks::new());
                let active = current.assigned.iter().filter(|(role, _)| *role == Role::Active);
                current.assignment_epochs = active.map(|(_, task)| (task.clone(), 0)).collect();
            });
        } else {
            self.remove(&request.member_id);
        }
        let member_id = request.member_id.clone();
        let member_epoch = request.member_epoch;
        let response = StreamsGroupHeartbeatResponse { member_id, member_epoch, ..Default::default() };
        Ok(HeartbeatResult { response, missing_topics: Vec::new() })
    }
}
