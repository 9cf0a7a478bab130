//! A consumer group (KIP-848). The coordinator computes the assignment, and uses heartbeat responses to tell each
//! member which partitions to revoke or add. Unaffected members keep consuming during a rebalance.

mod assignor;
mod classic_member;
mod describe;
mod filter;
mod heartbeat;
mod members;
mod offsets;
mod pattern;
mod reconcile;
mod record;
mod state;
mod topics;

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;
use wire::records::group::GroupRecord;

use crate::group::classic::Client;
use crate::group::runtime::{Renewal, Revocation};
use crate::group::settings::may_assign;
use crate::group::{Context, FIRST_EPOCH};
use crate::journal::Reply;

pub use filter::TopicFilter;
pub use topics::{Topic, Topics};

pub(crate) use assignor::{Assignment, GroupSpec, Partitions, shared};
pub(crate) use classic_member::ClassicMetadata;
pub(crate) use heartbeat::HeartbeatError;
pub(crate) use record::{by_topic, changes, encode_for_first_release, from_target, tombstones, with_epochs};
pub(crate) use state::{GroupState, Member, MemberState, topics_hash};

use heartbeat::{HeartbeatResult, Policy, assignment, is_complete, owned_partitions};

/// A ConsumerGroupHeartbeat request, its sender and its response channel.
#[derive(Debug)]
pub struct Heartbeat {
    /// The heartbeat request.
    pub request: ConsumerGroupHeartbeatRequest,
    /// The client that sent it.
    pub client: Client,
    /// The response channel.
    pub reply: Reply<ConsumerGroupHeartbeatResponse>,
}

impl Heartbeat {
    pub(crate) fn refuse(self, error: ResponseError, message: &'static str) {
        self.reply.send(refused(&HeartbeatError(error, message)));
    }
}

/// The response to an accepted heartbeat of either protocol. It is sent once the group's state is committed.
struct Accepted {
    response: ConsumerGroupHeartbeatResponse,
    renewal: Option<Renewal>,
}

/// A consumer group, without its offsets.
#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    pub(crate) id: StrBytes,
    pub(crate) state: Arc<GroupState>,
    /// The metadata version ([`Topics::version`]) at which the subscribed topics were last looked up.
    topics_version: i64,
    /// Whether the filter hid a topic that a regex matches. Another member may see it, so every change resolves again.
    has_hidden_match: bool,
    /// The topic authorization filter of the member that sent the last heartbeat. Regex subscriptions match only the
    /// topics that pass it. While it is `None`, they keep their stored matches and are not resolved again.
    filter: Option<TopicFilter>,
}

impl ConsumerGroup {
    pub(crate) fn new(id: StrBytes, state: Arc<GroupState>) -> Self {
        Self { id, state, topics_version: -1, has_hidden_match: false, filter: None }
    }

    pub(crate) fn replay(&mut self, record: GroupRecord) {
        Arc::make_mut(&mut self.state).replay(record);
    }

    pub(crate) fn roll_back(&mut self, committed: Arc<GroupState>) {
        self.state = committed;
        // Force a new topic lookup at the next heartbeat, since the failed write may have included topic changes.
        self.topics_version = -1;
    }

    /// Returns a `Renewal` for each member, which the caller applies to restart the member's session and rebalance
    /// timeouts.
    pub(crate) fn renewals(&self, context: &Context<'_>) -> Vec<Renewal> {
        self.state.members.iter().map(|(id, member)| renewal(id, None, member, context)).collect()
    }

    /// Handles a ConsumerGroupHeartbeat, and returns whether it was accepted.
    pub(crate) fn heartbeat(
        &mut self,
        heartbeat: Heartbeat,
        filter: TopicFilter,
        context: &mut Context<'_>,
    ) -> bool {
        if self.filter.replace(filter).is_none() {
            self.topics_version = -1;
        }
        let Heartbeat { request, client, reply } = heartbeat;
        let outcome = match self.unchanged_member(&request, context.topics) {
            Some(member) => self.accept(&request.member_id, Some(member), false, context),
            None => self.apply(&request, &client, None, context),
        };

        match outcome {
            Ok(Accepted { response, renewal }) => {
                context.runtime.respond(renewal, |written| match written {
                    Ok(()) => reply.send(response),
                    Err(error) => reply.send(refused(&HeartbeatError::not_written(error))),
                });
                true
            }
            Err(refusal) => {
                reply.send(refused(&refusal));
                false
            }
        }
    }

    /// Returns the member if its heartbeat is a pure keep-alive that changes no state.
    fn unchanged_member(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
        topics: &dyn Topics,
    ) -> Option<&Member> {
        let member = self.state.members.get(&request.member_id)?;
        let has_updates = request.subscribed_topic_names.is_some()
            || request.subscribed_topic_regex.is_some()
            || request.server_assignor.is_some()
            || request.rack_id.is_some()
            || request.rebalance_timeout_ms >= 0
            || request.topic_partitions.is_some();
        let is_settled = member.epoch == self.state.epoch
            && member.epoch == request.member_epoch
            && member.state == MemberState::Stable
            && member.instance_id == request.instance_id;
        (is_settled && !has_updates && self.topics_version == topics.version()).then_some(member)
    }

    /// Applies a heartbeat, or the JoinGroup or LeaveGroup of a classic member.
    fn apply(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        client: &Client,
        classic_metadata: Option<ClassicMetadata>,
        context: &Context<'_>,
    ) -> Result<Accepted, HeartbeatError> {
        let before = self.state.members.get(&request.member_id).cloned();
        let filter = self.filter.clone().unwrap_or_default();
        let settings = context.topics.protocol_settings(&self.id);
        let policy = Policy { filter: &filter, assignors: &settings.consumer_assignors };
        let result = self.change(context, |state| {
            state.apply_heartbeat(request, client, classic_metadata, &policy, context)
        })?;

        let member_id = match result {
            HeartbeatResult::Present(member_id) => member_id,
            HeartbeatResult::Left(epoch) => {
                let response = ConsumerGroupHeartbeatResponse::default()
                    .with_member_id(Some(request.member_id.clone()))
                    .with_member_epoch(epoch);
                // If the leaving member is still in the group, it is a static member that left temporarily. Renew its
                // session to give it time to return.
                let member = self.state.members.get(&request.member_id);
                let renewal = member.map(|member| renewal(&request.member_id, None, member, context));
                return Ok(Accepted { response, renewal });
            }
        };

        // Recompute the target assignment if the minimum interval between assignments has passed. As in Kafka, a
        // leaving member's heartbeat returns before this point, so its partitions are reassigned at the next
        // heartbeat of a remaining member.
        let state = Arc::make_mut(&mut self.state);
        if may_assign(state.target_at, settings.consumer_assignment_interval_ms, context.wall) {
            state.assign(&policy, context);
        }
        state.reconcile(&member_id, owned_partitions(request).as_ref(), context.topics);
        let is_complete = request.member_epoch == 0 || is_complete(request);
        self.accept(&member_id, before.as_deref(), is_complete, context)
    }

    /// Applies `change` to the group's state, and refreshes the subscription metadata to match the current members
    /// and topics.
    fn change<T>(&mut self, context: &Context<'_>, change: impl FnOnce(&mut GroupState) -> T) -> T {
        let state = Arc::make_mut(&mut self.state);
        let epoch = state.epoch;
        let since = std::mem::replace(&mut self.topics_version, context.topics.version());
        if since != self.topics_version
            && let Some(filter) = &self.filter
        {
            let since = if self.has_hidden_match { -1 } else { since };
            self.has_hidden_match = state.refresh_patterns(since, filter, context.topics, context.wall);
        }

        let result = change(state);
        state.update_subscriptions(epoch.max(FIRST_EPOCH), context.topics);
        debug_assert!(state.epoch >= epoch, "the group epoch never goes back");
        result
    }

    /// Builds a successful heartbeat response. It includes the assignment only if that has changed since `before`,
    /// if the client sent a full request (`is_complete`), or if this is the member's first from this coordinator.
    fn accept(
        &self,
        member_id: &StrBytes,
        before: Option<&Member>,
        is_complete: bool,
        context: &Context<'_>,
    ) -> Result<Accepted, HeartbeatError> {
        let member = self.state.members.get(member_id).ok_or(HeartbeatError::UNKNOWN_MEMBER)?;
        let has_changed = before.is_none_or(|before| before.assigned != member.assigned)
            || context.runtime.sessions.needs_assignment(member_id);
        let response = ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(member_id.clone()))
            .with_member_epoch(member.epoch)
            .with_heartbeat_interval_ms(context.config.consumer_heartbeat_interval_ms)
            .with_assignment((is_complete || has_changed).then(|| assignment(&member.assigned)));
        Ok(Accepted { response, renewal: Some(renewal(member_id, before, member, context)) })
    }

    /// Removes the members whose session or rebalance timeout has expired.
    pub(crate) fn tick(&mut self, context: &mut Context<'_>) {
        let is_member = |member_id: &StrBytes| self.state.members.contains(member_id);
        let expired = context.take_expired(&self.id, is_member);
        if !expired.is_empty() {
            self.change(context, |state| expired.iter().for_each(|member_id| state.remove(member_id)));
        }
    }
}

fn renewal(member_id: &StrBytes, before: Option<&Member>, member: &Member, context: &Context<'_>) -> Renewal {
    let was_revoking = before.map(|before| &before.revoking);
    Renewal {
        member_id: member_id.clone(),
        session_ms: member.session_timeout_ms().unwrap_or(context.config.consumer_session_timeout_ms),
        revocation: Revocation::between(was_revoking, &member.revoking, member.rebalance_timeout_ms),
    }
}

fn refused(refusal: &HeartbeatError) -> ConsumerGroupHeartbeatResponse {
    let HeartbeatError(error, message) = refusal;
    ConsumerGroupHeartbeatResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(StrBytes::from_static_str(message)))
}
