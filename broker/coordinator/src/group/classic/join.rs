//! JoinGroup: admits members and starts new generations.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use kafka_protocol::protocol::StrBytes;

use crate::group::Context;
use crate::group::runtime::RETRY_MS;
use crate::journal::{Millis, Reply, owned_text};

use super::{ClassicGroup, Client, FirstRebalance, Member, Phase, State};

/// A JoinGroup request, and the client capabilities that its version implies.
#[derive(Clone, Debug)]
pub struct Join {
    /// The JoinGroup request.
    pub request: JoinGroupRequest,
    /// The client that sent it.
    pub client: Client,
    /// Whether a new member must first obtain a member id and then rejoin with it (version 4 and later, KIP-394).
    /// This keeps a lost response from leaving an orphaned member in the group.
    pub takes_id_first: bool,
    /// Whether the client supports `SkipAssignment`, which tells a group leader not to compute an assignment (version
    /// 9 and later, KIP-814).
    pub can_skip_assignment: bool,
}

enum Admission {
    /// The client receives `MEMBER_ID_REQUIRED` and a new member id, and must rejoin with that id.
    RequireMemberId,
    /// The client joins as a new member.
    Enter,
    /// A restarted static member replaces this member id (KIP-345).
    Replace(StrBytes),
    /// An existing member rejoins for the next generation.
    Rejoin,
    /// The member is sent the current generation without a rebalance, because it missed the earlier response or its
    /// metadata is unchanged.
    ResendGeneration,
}

impl ClassicGroup {
    pub(crate) fn join(&mut self, join: Join, reply: Reply<JoinGroupResponse>, context: &mut Context<'_>) {
        match self.admit(&join, context) {
            Err(error @ ResponseError::GroupMaxSizeReached) => {
                self.pending_members.remove(&join.request.member_id);
                reply.send(refusal(StrBytes::default(), error));
            }
            Err(error) => reply.send(refusal(join.request.member_id, error)),
            Ok(Admission::RequireMemberId) => {
                let member_id = new_member_id(&join.client.id);
                let timeout_ms = Millis::from(join.request.session_timeout_ms);
                self.pending_members.insert(member_id.clone(), context.now + timeout_ms);
                self.members.wake_by(Some(context.now + timeout_ms));
                reply.send(refusal(member_id, ResponseError::MemberIdRequired));
            }
            Ok(Admission::Enter) => self.add_member(join, reply, context),
            Ok(Admission::Replace(former_id)) => self.replace(&former_id, join, reply, context),
            Ok(Admission::Rejoin) => self.rejoin(join, reply, context),
            Ok(Admission::ResendGeneration) => {
                let member_id = &join.request.member_id;
                reply.send(self.generation_for(member_id));
                self.members.renew_session(member_id, context.now);
            }
        }
    }

    fn admit(&self, join: &Join, context: &Context<'_>) -> Result<Admission, ResponseError> {
        let request = &join.request;
        if !self.supports_protocols(&request.protocol_type, &request.protocols) {
            return Err(ResponseError::InconsistentGroupProtocol);
        }

        let unless_full = |admission| {
            let full = self.members.len() >= context.config.group_size_max;
            if full { Err(ResponseError::GroupMaxSizeReached) } else { Ok(admission) }
        };
        let instance_id = request.group_instance_id.as_ref();
        if request.member_id.is_empty() {
            return match instance_id {
                Some(instance_id) => match self.static_member(instance_id) {
                    Some(former_id) => Ok(Admission::Replace(former_id.clone())),
                    None => unless_full(Admission::Enter),
                },
                None if join.takes_id_first => unless_full(Admission::RequireMemberId),
                None => unless_full(Admission::Enter),
            };
        }
        if instance_id.is_none() && self.pending_members.contains_key(&request.member_id) {
            return unless_full(Admission::Enter);
        }

        let member = self.member(&request.member_id, instance_id)?;
        let unchanged = member.protocols == request.protocols;
        Ok(match self.state {
            State::CompletingRebalance if unchanged => Admission::ResendGeneration,
            State::Stable if unchanged && !self.is_leader(&request.member_id) => Admission::ResendGeneration,
            _ => Admission::Rejoin,
        })
    }

    /// Whether the protocol type matches, and at least one of `protocols` is supported by every member.
    fn supports_protocols(&self, protocol_type: &StrBytes, protocols: &[JoinGroupRequestProtocol]) -> bool {
        if self.members.is_empty() {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_ref() == Some(protocol_type)
            && protocols.iter().any(|protocol| self.members.all_support(&protocol.name))
    }

    fn add_member(&mut self, join: Join, reply: Reply<JoinGroupResponse>, context: &mut Context<'_>) {
        let Join { request, client, .. } = join;
        let member_id = if request.member_id.is_empty() {
            new_member_id(request.group_instance_id.as_ref().unwrap_or(&client.id))
        } else {
            owned_text(&request.member_id)
        };
        self.pending_members.remove(&member_id);

        if self.members.is_empty() {
            self.protocol_type = Some(owned_text(&request.protocol_type));
        }
        if let State::PreparingRebalance { first: Some(first), .. } = &mut self.state {
            first.joined = true;
        }

        let mut member = Member {
            instance_id: request.group_instance_id.as_ref().map(owned_text),
            client,
            rebalance_timeout_ms: 0,
            session_timeout_ms: 0,
            protocols: Vec::new(),
            assignment: Bytes::new(),
            phase: Phase::Idle,
            is_new: true,
            expires_at: context.now,
        };
        member.update_from(&request);
        member.await_join(reply, context.now);

        self.leader.get_or_insert_with(|| member_id.clone());
        self.members.insert(member_id, member);
        self.rebalance(context);
    }

    fn rejoin(&mut self, join: Join, reply: Reply<JoinGroupResponse>, context: &mut Context<'_>) {
        self.members.update(&join.request.member_id, |member| {
            member.update_from(&join.request);
            member.renew_session(context.now);
            member.await_join(reply, context.now);
        });
        self.rebalance(context);
    }

    fn replace(
        &mut self,
        former_id: &StrBytes,
        join: Join,
        reply: Reply<JoinGroupResponse>,
        context: &mut Context<'_>,
    ) {
        let Some(mut member) = self.members.remove(former_id) else { return };
        let member_id = new_member_id(join.request.group_instance_id.as_ref().unwrap_or(&join.client.id));
        tracing::info!(group = %self.id, former = %former_id, member = %member_id, "static member rejoined");

        std::mem::take(&mut member.phase).refuse(former_id, ResponseError::FencedInstanceId);
        member.update_from(&join.request);
        member.client = join.client;
        member.renew_session(context.now);

        let former_leader = self.leader.clone();
        if self.is_leader(former_id) {
            self.leader = Some(member_id.clone());
        }
        self.members.insert(member_id.clone(), member);

        if self.state != State::Stable || self.choose_protocol() != self.protocol {
            self.members.update(&member_id, |member| member.await_join(reply, context.now));
            return self.rebalance(context);
        }

        // A static member has restarted in a stable group, and the group's protocol is unchanged. Skip the rebalance:
        // send the member the current generation, and only persist its new member id.
        let mut response = self.generation_for(&member_id);
        // Prepare the response to send if persisting the new member id fails. Its member id is empty, because the
        // group then rolls back to the member's old id, and the client must not keep the new one.
        let failure =
            self.generation_for(&StrBytes::default()).with_leader(former_leader.clone().unwrap_or_default());
        if join.can_skip_assignment {
            response.skip_assignment = self.is_leader(&member_id);
        } else {
            // This client does not support `SkipAssignment`. If it saw itself as the leader, it would compute an
            // assignment that the stable group would never distribute. Report the leader's member id from before the
            // restart, so that the client acts as a follower.
            response.leader = former_leader.unwrap_or_default();
            response.members = Vec::new();
        }

        self.store();
        context.runtime.respond(None, |written| match written {
            Ok(()) => reply.send(response),
            Err(error) => reply.send(failure.with_error_code(ResponseError::from(error).code())),
        });
    }

    /// Starts a rebalance unless the group is already preparing one.
    pub(crate) fn rebalance(&mut self, context: &mut Context<'_>) {
        match self.state {
            State::PreparingRebalance { .. } => {}
            State::Empty => {
                let delay_ms = context.config.initial_rebalance_delay_ms;
                let first =
                    FirstRebalance { remaining_ms: self.rebalance_timeout_ms() - delay_ms, joined: false };
                self.enter(
                    State::PreparingRebalance { ends_at: context.now + delay_ms, first: Some(first) },
                    context.wall,
                );
            }
            State::CompletingRebalance | State::Stable => {
                if self.state == State::CompletingRebalance {
                    self.members.update_all(|_, member| member.assignment.clear());
                }
                self.end_sync(Err(ResponseError::RebalanceInProgress), context.now);
                let ends_at = context.now + self.rebalance_timeout_ms();
                self.enter(State::PreparingRebalance { ends_at, first: None }, context.wall);
            }
        }
        self.begin_generation_if_ready(context);
    }

    /// Completes the join phase once all members have joined or it times out. The initial rebalance always
    /// waits out its delay.
    pub(crate) fn begin_generation_if_ready(&mut self, context: &mut Context<'_>) {
        let State::PreparingRebalance { ends_at, first } = self.state else { return };
        let all_joined = self.pending_members.is_empty() && self.members.are_all_joining();
        if ends_at > context.now && (first.is_some() || !all_joined) {
            return;
        }
        if let Some(first) = first {
            let delay_ms = context.config.initial_rebalance_delay_ms.min(first.remaining_ms);
            if first.joined && delay_ms > 0 {
                let first = FirstRebalance { remaining_ms: first.remaining_ms - delay_ms, joined: false };
                self.state =
                    State::PreparingRebalance { ends_at: context.now + delay_ms, first: Some(first) };
                return;
            }
        }
        self.begin_generation(context);
    }

    fn begin_generation(&mut self, context: &mut Context<'_>) {
        // Remove the dynamic members that have not rejoined. Static members are kept until their sessions expire.
        self.members.retain(|member| member.is_joining() || member.instance_id.is_some());
        if self.members.is_empty() {
            return self.become_empty(context);
        }

        let joined = |id: &StrBytes| self.members.get(id).is_some_and(Member::is_joining);
        if !self.leader.as_ref().is_some_and(joined) {
            let Some(leader) = self.members.keys().find(|id| joined(id)).cloned() else {
                // Only static members are left. Keep waiting for one of them, whatever timeout they have asked for.
                let ends_at = context.now + self.rebalance_timeout_ms().max(RETRY_MS);
                self.state = State::PreparingRebalance { ends_at, first: None };
                return;
            };
            self.leader = Some(leader);
        }
        debug_assert!(self.leader.as_ref().is_some_and(joined), "the leader of a generation has joined it");

        self.generation += 1;
        self.protocol = self.choose_protocol();
        self.sync_by = context.now + self.rebalance_timeout_ms();
        self.enter(State::CompletingRebalance, context.wall);
        tracing::info!(group = %self.id, generation = self.generation, members = self.members.len(), "new generation");

        for member_id in self.members.keys().cloned().collect::<Vec<_>>() {
            let response = self.generation_for(&member_id);
            self.members.update(&member_id, |member| {
                if let Phase::Joining(reply) = std::mem::replace(&mut member.phase, Phase::Joined) {
                    member.is_new = false;
                    member.renew_session(context.now);
                    reply.send(response);
                }
            });
        }
    }

    fn become_empty(&mut self, context: &mut Context<'_>) {
        debug_assert!(self.members.is_empty(), "an empty group has no members");
        self.generation += 1;
        self.protocol = None;
        self.leader = None;
        self.enter(State::Empty, context.wall);
        tracing::info!(group = %self.id, generation = self.generation, "group is empty");
        self.store();
    }

    /// Selects the group's protocol. Each member votes for its preferred assignor among those that all members
    /// support.
    pub(crate) fn choose_protocol(&self) -> Option<StrBytes> {
        let known_to_all = |name: &&StrBytes| self.members.all_support(name);
        let mut votes = BTreeMap::<&StrBytes, usize>::new();
        for member in self.members.values() {
            let vote = member.protocols.iter().map(|protocol| &protocol.name).find(known_to_all);
            *votes.entry(vote?).or_default() += 1;
        }
        votes.into_iter().max_by_key(|(_, count)| *count).map(|(name, _)| name.clone())
    }

    pub(super) fn rebalance_timeout_ms(&self) -> Millis {
        self.members.values().map(|member| Millis::from(member.rebalance_timeout_ms)).max().unwrap_or(0)
    }
}

impl ClassicGroup {
    /// The JoinGroup response for the current generation. The leader also gets every member's subscription.
    fn generation_for(&self, member_id: &StrBytes) -> JoinGroupResponse {
        let members = if self.is_leader(member_id) { self.subscriptions() } else { Vec::new() };
        JoinGroupResponse::default()
            .with_generation_id(self.generation)
            .with_protocol_type(self.protocol_type.clone())
            .with_protocol_name(self.protocol.clone())
            .with_leader(self.leader.clone().unwrap_or_default())
            .with_member_id(member_id.clone())
            .with_members(members)
    }

    fn subscriptions(&self) -> Vec<JoinGroupResponseMember> {
        let subscription = |(id, member): (&StrBytes, &Member)| {
            JoinGroupResponseMember::default()
                .with_member_id(id.clone())
                .with_group_instance_id(member.instance_id.clone())
                .with_metadata(member.metadata(self.protocol.as_ref()))
        };
        self.members.iter().map(subscription).collect()
    }
}

/// The response to a JoinGroup that was refused.
#[must_use]
pub fn refusal(member_id: StrBytes, error: ResponseError) -> JoinGroupResponse {
    JoinGroupResponse::default()
        .with_error_code(error.code())
        .with_generation_id(-1)
        .with_member_id(member_id)
}

/// A unique member id, prefixed with the client id.
pub(crate) fn new_member_id(client_id: &StrBytes) -> StrBytes {
    // Use at most 1,000 characters of the client id, so that the member id stays within the string length limit of
    // the group's log record.
    format!("{:.1000}-{}", client_id.as_str(), uuid::Uuid::new_v4()).into()
}
