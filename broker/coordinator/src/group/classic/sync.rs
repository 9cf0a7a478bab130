//! SyncGroup and Heartbeat.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{HeartbeatRequest, SyncGroupRequest, SyncGroupResponse};
use kafka_protocol::protocol::StrBytes;

use crate::group::Context;
use crate::group::runtime::Stored;
use crate::journal::{Millis, Reply};

use super::{ClassicGroup, Member, Phase, State};

impl ClassicGroup {
    /// Looks up a member, and checks that it has not been fenced by a newer member with the same `group.instance.id`.
    pub(crate) fn member(
        &self,
        member_id: &StrBytes,
        instance_id: Option<&StrBytes>,
    ) -> Result<&Member, ResponseError> {
        if let Some(instance_id) = instance_id {
            let holder = self.static_member(instance_id).ok_or(ResponseError::UnknownMemberId)?;
            if holder != member_id {
                return Err(ResponseError::FencedInstanceId);
            }
        }
        self.members.get(member_id).ok_or(ResponseError::UnknownMemberId)
    }

    pub(crate) fn member_of_generation(
        &self,
        member_id: &StrBytes,
        instance_id: Option<&StrBytes>,
        generation: i32,
    ) -> Result<(), ResponseError> {
        self.member(member_id, instance_id)?;
        if generation == self.generation { Ok(()) } else { Err(ResponseError::IllegalGeneration) }
    }

    pub(crate) fn sync(
        &mut self,
        request: SyncGroupRequest,
        reply: Reply<SyncGroupResponse>,
        context: &mut Context<'_>,
    ) {
        if let Err(error) = self.may_sync(&request) {
            return reply.send(SyncGroupResponse::default().with_error_code(error.code()));
        }
        let response = self.assignment_for(&request.member_id);
        self.members.renew_session(&request.member_id, context.now);
        if self.state == State::Stable {
            self.members.update(&request.member_id, |member| member.phase = Phase::Idle);
            return reply.send(response);
        }
        self.members.update(&request.member_id, |member| {
            debug_assert!(!member.is_joining(), "every JoinGroup is answered before a generation syncs");
            let repeated = std::mem::replace(&mut member.phase, Phase::Syncing(reply));
            repeated.refuse(&request.member_id, ResponseError::RebalanceInProgress);
        });
        // Store only the first assignment that the leader sends in a generation, and ignore any later ones, as Kafka
        // does.
        if self.is_leader(&request.member_id) && self.stored_generation().is_none() {
            let given = request.assignments.into_iter();
            self.store_with(
                &given.map(|one| (one.member_id, Bytes::copy_from_slice(&one.assignment))).collect(),
            );
        }
    }

    fn may_sync(&self, request: &SyncGroupRequest) -> Result<(), ResponseError> {
        self.member_of_generation(
            &request.member_id,
            request.group_instance_id.as_ref(),
            request.generation_id,
        )?;
        let differs =
            |requested: &Option<StrBytes>, own: &Option<StrBytes>| requested.is_some() && requested != own;
        if differs(&request.protocol_type, &self.protocol_type)
            || differs(&request.protocol_name, &self.protocol)
        {
            return Err(ResponseError::InconsistentGroupProtocol);
        }
        match self.state {
            State::Empty => Err(ResponseError::UnknownMemberId),
            State::PreparingRebalance { .. } => Err(ResponseError::RebalanceInProgress),
            State::CompletingRebalance | State::Stable => Ok(()),
        }
    }

    /// Sends the members their assignments once those are committed.
    pub(crate) fn complete_rebalance_if_committed(&mut self, context: &mut Context<'_>) {
        let Some(value) = self.stored_generation().filter(|_| self.state == State::CompletingRebalance)
        else {
            return;
        };
        if !context.runtime.is_committed(&Stored::Classic(value.clone())) {
            return;
        }

        for recorded in &value.members {
            self.members
                .update(&recorded.member_id, |member| member.assignment = recorded.assignment.clone());
        }
        self.enter(State::Stable, context.wall);
        self.end_sync(Ok(()), context.now);
    }

    /// Completes all pending SyncGroup requests.
    pub(super) fn end_sync(&mut self, outcome: Result<(), ResponseError>, now: Millis) {
        for member_id in self.members.keys().cloned().collect::<Vec<_>>() {
            let response = match outcome {
                Ok(()) => self.assignment_for(&member_id),
                Err(error) => SyncGroupResponse::default().with_error_code(error.code()),
            };
            self.members.update(&member_id, |member| match std::mem::take(&mut member.phase) {
                Phase::Syncing(reply) => {
                    member.renew_session(now);
                    reply.send(response);
                }
                // Leave the member in `Joined`, because it still has to send its `SyncGroup` for this generation.
                Phase::Joined if outcome.is_ok() => member.phase = Phase::Joined,
                Phase::Joining(reply) => member.phase = Phase::Joining(reply),
                Phase::Joined | Phase::Idle => {}
            });
        }
    }

    fn assignment_for(&self, member_id: &StrBytes) -> SyncGroupResponse {
        let assignment = self.members.get(member_id).map(|member| member.assignment.clone());
        SyncGroupResponse::default()
            .with_protocol_type(self.protocol_type.clone())
            .with_protocol_name(self.protocol.clone())
            .with_assignment(assignment.unwrap_or_default())
    }

    pub(crate) fn heartbeat(&mut self, request: &HeartbeatRequest, now: Millis) -> Result<(), ResponseError> {
        let instance_id = request.group_instance_id.as_ref();
        self.member_of_generation(&request.member_id, instance_id, request.generation_id)?;
        self.members.renew_session(&request.member_id, now);
        match self.state {
            State::Empty => Err(ResponseError::UnknownMemberId),
            State::PreparingRebalance { .. } => Err(ResponseError::RebalanceInProgress),
            State::CompletingRebalance | State::Stable => Ok(()),
        }
    }
}
