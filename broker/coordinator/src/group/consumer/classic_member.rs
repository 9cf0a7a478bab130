//! Classic-protocol members of a consumer group, as during a rolling upgrade of an application. A JoinGroup
//! is handled like a ConsumerGroupHeartbeat.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::state::{Member, MemberState};
use super::{Accepted, ConsumerGroup, Topics, renewal};
use crate::group::classic::{
    Join, common_protocols, new_member_id, owned_protocols, rebalance_timeout_ms, refusal,
};
use crate::group::runtime::Renewal;
use crate::group::subscription::{CONSUMER, Subscription, write_assignment};
use crate::group::{Context, MigrationPolicy};
use crate::journal::{Millis, Reply};

/// The metadata that only classic-protocol members have.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ClassicMetadata {
    /// The session timeout from the member's `JoinGroup` request. Unlike consumer-protocol members, classic members
    /// choose their own timeout.
    pub(crate) session_timeout_ms: i32,
    /// The member's supported assignors in order of preference, each with its subscription.
    pub(crate) protocols: Vec<JoinGroupRequestProtocol>,
}

impl ConsumerGroup {
    /// Handles a classic member's JoinGroup. Unlike in a classic group, it does not wait for other members to
    /// join.
    pub(crate) fn join(&mut self, join: Join, reply: Reply<JoinGroupResponse>, context: &mut Context<'_>) {
        let request = &join.request;
        let preferred = request.protocols.first();
        let subscription = preferred.and_then(|protocol| Subscription::read(protocol.metadata.clone()));
        let (Some(preferred), Some(subscription), CONSUMER) =
            (preferred, subscription, &*request.protocol_type)
        else {
            return reply.send(refusal(join.request.member_id, ResponseError::InconsistentGroupProtocol));
        };

        let classic = self.state.members.iter().filter_map(|(_, member)| member.classic_metadata.as_ref());
        let offers = classic
            .map(|classic_metadata| classic_metadata.protocols.as_slice())
            .chain([request.protocols.as_slice()]);
        let policy = context.topics.protocol_settings(&self.id).migration_policy;
        if common_protocols(offers).is_empty() || policy == MigrationPolicy::Disabled {
            return reply.send(refusal(join.request.member_id, ResponseError::InconsistentGroupProtocol));
        }

        let mut member_id = request.member_id.clone();
        if member_id.is_empty() {
            member_id = new_member_id(&join.client.id);
            if join.takes_id_first && request.group_instance_id.is_none() {
                return reply.send(refusal(member_id, ResponseError::MemberIdRequired));
            }
        }
        if let Some(instance_id) =
            request.group_instance_id.as_ref().filter(|_| !request.member_id.is_empty())
            && let Err(error) = self.check_instance(&member_id, instance_id)
        {
            return reply.send(refusal(member_id, error));
        }

        let known = self.state.members.get(&member_id);
        let owned = subscription.owned.into_iter().filter_map(|(name, partitions)| {
            let topic = context.topics.by_name(&name)?;
            Some(TopicPartitions::default().with_topic_id(topic.id.0).with_partitions(partitions))
        });
        let names = subscription.topics.into_iter().map(|name| StrBytes::from_string(name).into());
        let data = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(request.group_id.clone())
            .with_member_id(member_id)
            .with_member_epoch(known.map_or(0, |member| member.epoch))
            .with_instance_id(request.group_instance_id.clone())
            .with_rebalance_timeout_ms(rebalance_timeout_ms(request))
            .with_subscribed_topic_names(Some(names.collect()))
            .with_subscribed_topic_regex(Some(StrBytes::default()))
            .with_topic_partitions(Some(owned.collect()));
        let classic_metadata = ClassicMetadata {
            session_timeout_ms: request.session_timeout_ms,
            protocols: owned_protocols(&request.protocols),
        };
        let response = JoinGroupResponse::default()
            .with_generation_id(-1)
            .with_protocol_type(Some(CONSUMER.into()))
            .with_protocol_name(Some(preferred.name.clone()));

        match self.apply(&data, &join.client, Some(classic_metadata), context) {
            Ok(Accepted { response: accepted, renewal }) => {
                context.runtime.sessions.require_join(&data.member_id, None);
                context.runtime.respond(renewal, move |written| {
                    reply.send(match written {
                        Ok(()) => {
                            response.with_generation_id(accepted.member_epoch).with_member_id(data.member_id)
                        }
                        Err(error) => response.with_error_code(ResponseError::from(error).code()),
                    });
                })
            }
            Err(refusal) => reply.send(response.with_error_code(refusal.0.code())),
        }
    }

    /// Handles a classic member's SyncGroup by returning the assignment computed at its last JoinGroup.
    pub(crate) fn sync(
        &self,
        request: &SyncGroupRequest,
        reply: Reply<SyncGroupResponse>,
        context: &mut Context<'_>,
    ) {
        let refused = |error: ResponseError| SyncGroupResponse::default().with_error_code(error.code());
        match self.sync_response(request, context) {
            Ok((response, renewal)) => context.runtime.respond(Some(renewal), move |written| {
                reply.send(written.map_or_else(|error| refused(error.into()), |()| response));
            }),
            Err(error) => reply.send(refused(error)),
        }
    }

    fn sync_response(
        &self,
        request: &SyncGroupRequest,
        context: &Context<'_>,
    ) -> Result<(SyncGroupResponse, Renewal), ResponseError> {
        let instance_id = request.group_instance_id.as_ref();
        let member = self.classic_member(&request.member_id, instance_id, request.generation_id)?;
        let protocol =
            member.classic_metadata.as_ref().and_then(|classic_metadata| classic_metadata.protocols.first());
        let is_other_type = request.protocol_type.as_deref().is_some_and(|name| name != CONSUMER);
        let is_other_name = |name: &StrBytes| protocol.is_none_or(|protocol| protocol.name != *name);
        if is_other_type || request.protocol_name.as_ref().is_some_and(is_other_name) {
            return Err(ResponseError::InconsistentGroupProtocol);
        }
        let response = SyncGroupResponse::default()
            .with_protocol_type(Some(CONSUMER.into()))
            .with_protocol_name(protocol.map(|protocol| protocol.name.clone()))
            .with_assignment(member.classic_assignment(context.topics));
        Ok((response, renewal(&request.member_id, Some(member), member, context)))
    }

    /// Handles a classic member's Heartbeat. Returns `REBALANCE_IN_PROGRESS` if the member must rejoin to get a new
    /// epoch or assignment.
    pub(crate) fn classic_heartbeat(
        &mut self,
        request: &HeartbeatRequest,
        context: &mut Context<'_>,
    ) -> Result<(), ResponseError> {
        if self.topics_version != context.topics.version() {
            self.change(context, |_| {});
        }
        let instance_id = request.group_instance_id.as_ref();
        let member = self.classic_member(&request.member_id, instance_id, request.generation_id)?;
        let must_join = member.epoch != self.state.epoch
            || match member.state {
                MemberState::Stable => false,
                MemberState::Revoking => true,
                MemberState::Waiting => self.state.can_take_more(&request.member_id),
            };
        let renewal = renewal(&request.member_id, Some(member), member, context);
        context.runtime.sessions.renew(&renewal, context.now);
        if !must_join {
            context.runtime.sessions.require_join(&request.member_id, None);
            return Ok(());
        }
        let deadline = context.now + Millis::from(member.rebalance_timeout_ms);
        context.runtime.sessions.require_join(&request.member_id, Some(deadline));
        Err(ResponseError::RebalanceInProgress)
    }

    /// Handles `LeaveGroup` for one member.
    pub(crate) fn leave(
        &mut self,
        leaving: &MemberIdentity,
        context: &mut Context<'_>,
    ) -> Result<(), ResponseError> {
        if let Some(instance_id) =
            leaving.group_instance_id.as_ref().filter(|_| !leaving.member_id.is_empty())
        {
            self.check_instance(&leaving.member_id, instance_id)?;
        }
        let by_instance =
            leaving.group_instance_id.as_ref().and_then(|id| self.state.members.by_instance(id));
        let member_id = if leaving.member_id.is_empty() { by_instance } else { Some(&leaving.member_id) };
        let known = member_id.filter(|member_id| self.state.members.contains(member_id));
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_member_id(known.ok_or(ResponseError::UnknownMemberId)?.clone())
            .with_member_epoch(-1);
        self.apply(&request, &Default::default(), None, context).map(drop).map_err(|refusal| refusal.0)
    }

    fn check_instance(&self, member_id: &StrBytes, instance_id: &StrBytes) -> Result<(), ResponseError> {
        let holder = self.state.members.by_instance(instance_id).ok_or(ResponseError::UnknownMemberId)?;
        if holder == member_id { Ok(()) } else { Err(ResponseError::FencedInstanceId) }
    }

    fn classic_member(
        &self,
        member_id: &StrBytes,
        instance_id: Option<&StrBytes>,
        generation: i32,
    ) -> Result<&Member, ResponseError> {
        if let Some(instance_id) = instance_id {
            self.check_instance(member_id, instance_id)?;
        }
        let member = self.state.members.get(member_id).filter(|member| member.classic_metadata.is_some());
        let member = member.ok_or(ResponseError::UnknownMemberId)?;
        if member.epoch == generation { Ok(member) } else { Err(ResponseError::IllegalGeneration) }
    }
}

impl Member {
    /// The member's assignment in the classic protocol's encoding.
    pub(crate) fn classic_assignment(&self, topics: &dyn Topics) -> Bytes {
        let mut named = BTreeMap::<String, Vec<i32>>::new();
        for (topic, partition) in &self.assigned {
            if let Some(topic) = topics.by_id(*topic) {
                named.entry(topic.name.to_string()).or_default().push(*partition);
            }
        }
        write_assignment(&named)
    }

    /// Returns the session timeout that a classic member requested, or `None` for a consumer-protocol member.
    pub(super) fn session_timeout_ms(&self) -> Option<Millis> {
        self.classic_metadata.as_ref().map(|classic_metadata| classic_metadata.session_timeout_ms.into())
    }
}
