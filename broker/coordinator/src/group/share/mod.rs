//! Share group membership (KIP-932). The group coordinator assigns partitions and initializes their share
//! state. Partition leaders decide which records a member gets ([`crate::share`]).
//!
//! A request to the share coordinator (a persister request) cannot be rolled back, so it is sent only when the group
//! has no uncommitted changes. The group's other operations are queued until the request completes.

mod admin_operation;
mod assignor;
mod describe;
mod members;
mod persister_request;
mod record;
mod state;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_heartbeat_response as response;
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;
use wire::ids::{Offset, TopicId, TopicPartition};

use crate::group::classic::Client;
use crate::group::consumer::{HeartbeatError, Partitions, Topics, by_topic};
use crate::group::runtime::{RETRY_MS, Renewal, Revocation, Runtime, Stored, non_empty};
use crate::group::settings::may_assign;
use crate::group::{Context, FIRST_EPOCH};
use crate::journal::{AppendError, Millis, Reply};

pub use persister_request::{PersisterOperation, PersisterRequest};
pub(crate) use record::changes;
pub(crate) use state::ShareGroupState;

use admin_operation::AdminOperation;
use assignor::Assignor;
use state::InitializedTopic;

/// The placeholder start offset that tells the partition leader to choose one according to `share.auto.offset.reset`.
const UNINITIALIZED_OFFSET: Offset = Offset(-1);

type ResultReply = Reply<Result<(), ResponseError>>;

/// A ShareGroupHeartbeat request, its sender and its response channel.
#[derive(Debug)]
pub struct Heartbeat {
    /// The heartbeat request.
    pub request: ShareGroupHeartbeatRequest,
    /// The client that sent it.
    pub client: Client,
    /// The response channel.
    pub reply: Reply<ShareGroupHeartbeatResponse>,
}

impl Heartbeat {
    /// Roughly the size of the member's three records, without its assignments.
    pub(super) fn records_bytes(&self) -> usize {
        let Self { request, client, .. } = self;
        let topics =
            request.subscribed_topic_names.iter().flatten().map(|name| name.len() + 2).sum::<usize>();
        3 * (request.group_id.len() + request.member_id.len() + 64) + client.id.len() + topics
    }

    pub(crate) fn refuse(self, refusal: &HeartbeatError) {
        self.reply.send(refused(refusal));
    }
}

/// Whether a [`PersisterRequest`] is in flight.
#[derive(Debug)]
enum Stage {
    Idle,
    /// A persister request is in flight. Holds the reply channel of the admin request that waits for it, if any.
    AwaitingPersister(Option<ResultReply>),
}

/// A share group.
#[derive(Debug)]
pub(crate) struct ShareGroup {
    pub(crate) id: StrBytes,
    state: Arc<ShareGroupState>,
    assignor: Assignor,
    waiting: Vec<Heartbeat>,
    admin_operations: VecDeque<(AdminOperation, ResultReply)>,
    /// Admin requests that arrived after a queued join. They fail with NON_EMPTY_GROUP once the join is committed.
    refused_operations: Vec<ResultReply>,
    /// The reply channel of a DeleteGroups request that waits for the persister to delete the group's share state.
    pending_delete: Option<ResultReply>,
    stage: Stage,
    /// The end of the backoff after a failed persister request. No persister request is sent before this time.
    retry_at: Millis,
    /// The state epoch and the partitions that the persister has initialized, but that are not in `state`
    /// yet.
    newly_initialized: (i32, Vec<(TopicId, i32)>),
    /// The metadata version ([`Topics::version`]) at which the subscribed topics were last looked up.
    topics_version: i64,
}

impl ShareGroup {
    pub(crate) fn new(id: StrBytes, state: Arc<ShareGroupState>) -> Self {
        Self {
            id,
            state,
            assignor: Assignor::default(),
            waiting: Vec::new(),
            admin_operations: VecDeque::new(),
            refused_operations: Vec::new(),
            pending_delete: None,
            stage: Stage::Idle,
            retry_at: 0,
            newly_initialized: (0, Vec::new()),
            topics_version: -1,
        }
    }

    pub(crate) fn replay(&mut self, record: wire::records::group::GroupRecord) {
        Arc::make_mut(&mut self.state).replay(record);
    }

    pub(crate) fn stored(&self) -> Stored {
        if self.state.exists() { Stored::Share(self.state.clone()) } else { Stored::Nothing }
    }

    pub(crate) fn roll_back(
        &mut self,
        committed: Arc<ShareGroupState>,
        error: AppendError,
        context: &Context<'_>,
    ) {
        self.state = committed;
        self.refuse_waiting(error.into());
        self.retry_at = context.now + RETRY_MS;
        self.topics_version = -1;
    }

    /// Refuses the operations that are queued.
    pub(crate) fn refuse_waiting(&mut self, error: ResponseError) {
        for heartbeat in self.waiting.drain(..) {
            heartbeat.refuse(&HeartbeatError(error, "the group's state could not be written"));
        }
        let queued =
            self.admin_operations.drain(..).map(|(_, reply)| reply).chain(self.refused_operations.drain(..));
        queued.chain(self.pending_delete.take()).for_each(|reply| reply.send(Err(error)));
    }

    /// Returns a `Renewal` for each member, which the caller applies to restart the member's session timeout.
    pub(crate) fn renewals(&self, context: &Context<'_>) -> Vec<Renewal> {
        self.state.members.ids().filter_map(|member_id| self.renewal(member_id, context)).collect()
    }

    fn renewal(&self, member_id: &StrBytes, context: &Context<'_>) -> Option<Renewal> {
        self.state.members.contains(member_id).then(|| Renewal {
            member_id: member_id.clone(),
            session_ms: context.config.share_session_timeout_ms,
            revocation: Revocation::Ends,
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state.members.is_empty() && self.waiting.is_empty() && matches!(self.stage, Stage::Idle)
    }

    /// Whether the group has no persistent state, and no pending operation that would create any.
    pub(crate) fn is_unused(&self) -> bool {
        self.is_empty() && self.admin_operations.is_empty() && !self.state.exists()
    }

    pub(crate) fn subscribed_topics(&self) -> BTreeSet<String> {
        self.state.members.topics().map(ToString::to_string).collect()
    }

    /// The initialized partitions, with their topic ids.
    pub(crate) fn initialized(&self) -> Vec<(TopicId, TopicPartition)> {
        let topics = self.state.initialized.iter();
        let of_topic = |(id, initialized): (&TopicId, &InitializedTopic)| {
            let id = *id;
            let name = initialized.name.clone();
            let partition = move |partition: &i32| (id, TopicPartition::new(name.as_str(), *partition));
            initialized.partitions.iter().map(partition).collect::<Vec<_>>()
        };
        topics.flat_map(of_topic).collect()
    }

    pub(crate) fn heartbeat(&mut self, heartbeat: Heartbeat, context: &mut Context<'_>) {
        let request = &heartbeat.request;
        let member = self.state.members.get(&request.member_id);
        if member.is_none()
            && request.member_epoch == 0
            && self.state.members.len() + self.waiting.len() >= context.config.share_group_size_max
        {
            return heartbeat.refuse(&HeartbeatError(
                ResponseError::GroupMaxSizeReached,
                "the group has reached its maximum size",
            ));
        }
        let is_settled = member
            .is_some_and(|member| member.epoch == request.member_epoch && member.epoch == self.state.epoch);
        let has_updates = request.subscribed_topic_names.is_some() || request.rack_id.is_some();
        let has_changes = self.topics_version != context.topics.version() || self.is_due(context);
        if is_settled && !has_updates && !has_changes {
            let previous = member.map(|member| &member.assigned);
            return self.accept(heartbeat, previous, context);
        }

        if let Some(renewal) = self.renewal(&request.member_id, context) {
            context.runtime.sessions.renew(&renewal, context.now);
        }
        self.waiting.push(heartbeat);
        self.advance(context);
    }

    /// Whether a failed persister request is due for a retry.
    fn is_due(&self, context: &Context<'_>) -> bool {
        self.retry_at != 0 && self.retry_at <= context.now
    }

    /// Runs the queued operations, until one must wait for the persister or for a commit.
    pub(crate) fn advance(&mut self, context: &mut Context<'_>) {
        while matches!(self.stage, Stage::Idle) {
            self.remove_expired(context);
            let may_send = self.retry_at <= context.now;
            let is_committed = context.runtime.is_committed(&self.stored());
            if may_send && !self.state.deleting.is_empty() {
                if is_committed {
                    let partitions = self.deleting_partitions(context.topics);
                    self.send_to_persister(PersisterOperation::Forget { partitions }, None, context);
                }
                return;
            }

            if let Some(reply) = self.pending_delete.take_if(|_| self.state.deleting.is_empty()) {
                self.state = Arc::default();
                context.runtime.mark_replaced();
                respond(reply, context);
                continue;
            }
            if self.pending_delete.is_some() {
                return;
            }

            if !is_committed && !self.admin_operations.is_empty() {
                return;
            }
            if let Some((admin_operation, reply)) = self.admin_operations.pop_front() {
                self.execute(admin_operation, reply, context);
                continue;
            }

            let is_settled = self.waiting.is_empty()
                && self.newly_initialized.1.is_empty()
                && self.topics_version == context.topics.version()
                && !self.is_due(context);
            if is_settled {
                return;
            }
            let new = self.new_partitions(context.topics);
            if !new.is_empty() && may_send {
                if is_committed {
                    self.initialize(new, context);
                }
                return;
            }
            if new.is_empty() && self.state.deleting.is_empty() {
                self.retry_at = 0;
            }
            self.apply_waiting(context);
            context.runtime.end_change(&self.stored());
        }
    }

    fn remove_expired(&mut self, context: &mut Context<'_>) {
        let is_member = |member_id: &StrBytes| self.state.members.contains(member_id);
        for member_id in context.take_expired(&self.id, is_member) {
            Arc::make_mut(&mut self.state).remove(&member_id);
            self.topics_version = -1;
        }
    }

    fn initialize(&mut self, partitions: Vec<(TopicId, i32)>, context: &mut Context<'_>) {
        // `share.auto.offset.reset` applies only to a topic that is new to the group. A partition that was added
        // later starts at 0, or the group would skip what was written before its first fetch.
        let just_initialized: BTreeSet<_> =
            self.newly_initialized.1.iter().map(|(topic, _)| *topic).collect();
        let partitions = partitions.into_iter().map(|(topic, partition)| {
            let is_known = self.state.initialized.contains_key(&topic) || just_initialized.contains(&topic);
            (topic, partition, if is_known { Offset(0) } else { UNINITIALIZED_OFFSET })
        });
        let state_epoch = self.state.epoch.max(FIRST_EPOCH) + 1;
        let kind = PersisterOperation::Initialize { state_epoch, partitions: partitions.collect() };
        self.send_to_persister(kind, None, context);
    }

    /// Applies the queued heartbeats, the newly initialized partitions and the changes of topics.
    fn apply_waiting(&mut self, context: &mut Context<'_>) {
        // Take only the heartbeats whose records fit into half a batch. The rest is for their assignments.
        let mut size_bytes = 0;
        let has_room = |heartbeat: &&Heartbeat| {
            size_bytes += heartbeat.records_bytes();
            size_bytes <= context.records_bytes_max / 2
        };
        let count = self.waiting.iter().take_while(has_room).count().max(1).min(self.waiting.len());

        self.topics_version = context.topics.version();
        let state = Arc::make_mut(&mut self.state);
        let previous_epoch = state.epoch;
        let mut accepted = Vec::new();
        for heartbeat in self.waiting.drain(..count) {
            let previous =
                state.members.get(&heartbeat.request.member_id).map(|member| member.assigned.clone());
            match state.apply_heartbeat(&heartbeat.request, &heartbeat.client) {
                Ok(()) => accepted.push((heartbeat, previous)),
                Err(refusal) => heartbeat.refuse(&refusal),
            }
        }

        let (epoch, newly_initialized) = std::mem::take(&mut self.newly_initialized);
        state.mark_initialized(epoch, &newly_initialized, context.topics);
        // If partitions were just initialized, bump the group epoch for them separately, even if a heartbeat above
        // has already bumped it. Kafka does the same.
        let epoch = if newly_initialized.is_empty() { previous_epoch } else { state.epoch };
        let assignable = state.update_subscriptions(epoch, context.topics);

        // Assign immediately when a member joins (epoch 0), even if the minimum interval between assignments has not
        // passed. Otherwise the new member would have no partitions until a later heartbeat.
        let interval_ms = context.topics.protocol_settings(&self.id).share_assignment_interval_ms;
        let is_due = may_assign(state.target_at, interval_ms, context.wall);
        let mut epochs = accepted.iter().map(|(heartbeat, _)| heartbeat.request.member_epoch);
        if epochs.any(|epoch| epoch == 0 || (epoch > 0 && is_due)) {
            state.assign(&mut self.assignor, &assignable, context.wall);
        }
        accepted.iter().for_each(|(heartbeat, _)| state.catch_up(&heartbeat.request.member_id, &assignable));

        for (heartbeat, previous) in accepted {
            self.accept(heartbeat, previous.as_ref(), context);
        }
        for reply in self.refused_operations.drain(..) {
            context.runtime.respond(None, |written| reply.send(non_empty(written)));
        }
    }

    fn send_to_persister(
        &mut self,
        kind: PersisterOperation,
        reply: Option<ResultReply>,
        context: &mut Context<'_>,
    ) {
        debug_assert!(matches!(self.stage, Stage::Idle), "a persister request begins in {:?}", self.stage);
        debug_assert!(context.runtime.is_committed(&self.stored()), "a persister request follows a commit");
        self.stage = Stage::AwaitingPersister(reply);
        context.send(PersisterRequest { group_id: self.id.clone(), kind });
    }

    /// Handles the result of a persister request.
    pub(crate) fn returned(
        &mut self,
        kind: PersisterOperation,
        outcome: Result<(), ResponseError>,
        context: &mut Context<'_>,
    ) {
        let Stage::AwaitingPersister(reply) = std::mem::replace(&mut self.stage, Stage::Idle) else { return };
        match (outcome, kind, reply) {
            // The share coordinator has a newer state epoch, although the group has no record of initializing some of
            // these partitions. This happens if an initialization timed out but took effect, and the group was then
            // deleted and recreated. Delete the orphaned share state, so that a retry can succeed.
            (
                Err(ResponseError::FencedStateEpoch),
                PersisterOperation::Initialize { partitions, .. },
                reply,
            ) if partitions.iter().any(|(topic, at, _)| !self.is_initialized(*topic, *at)) => {
                reply.into_iter().for_each(|reply| reply.send(Err(ResponseError::CoordinatorNotAvailable)));
                let partitions = partitions.into_iter().map(|(topic, at, _)| (topic, at));
                let partitions = partitions.filter(|(topic, at)| !self.is_initialized(*topic, *at)).collect();
                // Back off before retrying, to avoid a busy loop if the share state cannot be deleted.
                self.retry_at = context.now + RETRY_MS;
                return self.send_to_persister(PersisterOperation::Forget { partitions }, None, context);
            }
            (Err(error), _, Some(reply)) => reply.send(Err(error)),
            (Err(error), ..) => {
                // If a DeleteGroups request is waiting for the share coordinator, fail it instead of retrying.
                // Heartbeats queue behind the deletion, so they would be blocked until the share coordinator is
                // available again.
                self.pending_delete.take().into_iter().for_each(|reply| reply.send(Err(error)));
                tracing::debug!(group = %self.id, %error, "the share coordinator is not available");
                self.retry_at = context.now + RETRY_MS;
            }
            (Ok(()), PersisterOperation::Forget { .. }, _) => {
                Arc::make_mut(&mut self.state).deleting.clear();
            }
            (Ok(()), PersisterOperation::Initialize { state_epoch, partitions }, reply) => {
                let partitions: Vec<_> = partitions.iter().map(|(topic, at, _)| (*topic, *at)).collect();
                if let Some(reply) = reply {
                    Arc::make_mut(&mut self.state).mark_initialized(state_epoch, &partitions, context.topics);
                    respond(reply, context);
                } else {
                    // Append to `newly_initialized` instead of replacing it, because partitions from an earlier
                    // request may not have been added to the group's state yet.
                    self.newly_initialized.0 = state_epoch;
                    self.newly_initialized.1.extend(partitions);
                }
            }
        }
        self.advance(context);
    }

    /// The time at which [`Self::advance`] must next run. It also runs whenever a write or a persister request
    /// completes.
    pub(crate) fn deadline(&self, runtime: &Runtime) -> Option<Millis> {
        let retry = (self.retry_at != 0).then_some(self.retry_at);
        let is_idle = matches!(self.stage, Stage::Idle) && !runtime.is_writing();
        runtime.sessions.deadline().into_iter().chain(retry).min().filter(|_| is_idle)
    }

    fn is_initialized(&self, topic: TopicId, partition: i32) -> bool {
        self.state
            .initialized
            .get(&topic)
            .is_some_and(|initialized| initialized.partitions.contains(&partition))
            || self.newly_initialized.1.contains(&(topic, partition))
    }

    /// The uninitialized partitions that current or queued members subscribe to.
    fn new_partitions(&self, topics: &dyn Topics) -> Vec<(TopicId, i32)> {
        let known = self.state.members.topics();
        let data = self.waiting.iter().filter_map(|waiting| waiting.request.subscribed_topic_names.as_ref());
        let names: BTreeSet<&str> =
            known.map(|name| name.as_str()).chain(data.flatten().map(|name| name.0.as_str())).collect();
        let newly_initialized: BTreeSet<_> = self.newly_initialized.1.iter().collect();
        let has_state = |topic: TopicId, partition: i32| {
            newly_initialized.contains(&(topic, partition))
                || self
                    .state
                    .initialized
                    .get(&topic)
                    .is_some_and(|initialized| initialized.partitions.contains(&partition))
        };
        let known = names.into_iter().filter_map(|name| topics.by_name(name));
        let partitions = known.flat_map(|topic| {
            let first = self.state.initialized.get(&topic.id).map_or(0, InitializedTopic::complete_below);
            (first..topic.partitions).map(move |partition| (topic.id, partition))
        });
        partitions.filter(|(topic, partition)| !has_state(*topic, *partition)).collect()
    }

    /// The partitions whose share state must be deleted. Deleted topics are skipped, since their state is
    /// removed with them.
    fn deleting_partitions(&self, topics: &dyn Topics) -> Vec<(TopicId, i32)> {
        let known = self.state.deleting.keys().filter_map(|topic| topics.by_id(*topic));
        known.flat_map(|topic| (0..topic.partitions).map(move |partition| (topic.id, partition))).collect()
    }

    /// Responds to a heartbeat. The response includes the assignment if that differs from `previous`.
    fn accept(&self, heartbeat: Heartbeat, previous: Option<&Partitions>, context: &mut Context<'_>) {
        let Heartbeat { request, reply, .. } = heartbeat;
        let mut response = ShareGroupHeartbeatResponse::default()
            .with_member_id(Some(request.member_id.clone()))
            .with_member_epoch(request.member_epoch);
        if let Some(member) = self.state.members.get(&request.member_id) {
            // Also send the assignment if the request has a subscription: the member is joining or has missed a
            // response.
            let has_changed = previous != Some(&member.assigned)
                || request.subscribed_topic_names.is_some()
                || context.runtime.sessions.needs_assignment(&request.member_id);
            response.member_epoch = member.epoch;
            response.heartbeat_interval_ms = context.config.share_heartbeat_interval_ms;
            response.assignment = has_changed.then(|| assignment(&member.assigned));
        }

        let renewal = self.renewal(&request.member_id, context);
        context.runtime.respond(renewal, |written| match written {
            Ok(()) => reply.send(response),
            Err(error) => reply.send(refused(&HeartbeatError::not_written(error))),
        });
    }
}

fn assignment(partitions: &Partitions) -> response::Assignment {
    let of_topic = |topic: TopicId, partitions| {
        response::TopicPartitions::default().with_topic_id(topic.0).with_partitions(partitions)
    };
    response::Assignment::default().with_topic_partitions(by_topic(partitions, of_topic))
}

/// Responds to an admin request once its change is committed.
fn respond(reply: ResultReply, context: &mut Context<'_>) {
    context.runtime.respond(None, |written| reply.send(written.map_err(Into::into)));
}

fn refused(HeartbeatError(error, message): &HeartbeatError) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(StrBytes::from_static_str(message)))
}
