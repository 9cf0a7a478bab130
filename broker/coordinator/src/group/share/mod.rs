//! A share group's members (KIP-932): the coordinator says who reads which partitions, and has their
//! deliveries kept. Which records a member gets is decided where they are ([`crate::share`]).
//!
//! Heartbeats that arrive while a change is being written are batched into the next change.

mod admin_operation;
mod describe;
mod persister_request;
mod record;
mod state;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_heartbeat_response as response;
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;
use wire::ids::{Offset, TopicId, TopicPartition};

use crate::group::classic::Client;
use crate::group::consumer::{ApiError, Topics, by_topic};
use crate::group::settings::may_assign;
use crate::group::{Context, FIRST_EPOCH, Step};
use crate::journal::{Appended, Millis, Reply};

pub use persister_request::{PersisterOperation, PersisterRequest};
pub(crate) use state::ShareGroupState;

use admin_operation::AdminOperation;

/// The backoff before a failed operation is retried.
const RETRY_MS: Millis = 1_000;

/// Leaves it to a partition's leader where the group begins (`share.auto.offset.reset`).
const UNDECIDED: Offset = Offset(-1);

type Answer = Reply<Result<(), ResponseError>>;

/// A heartbeat, from whom, and where its response goes.
#[derive(Debug)]
pub struct Heartbeat {
    /// The heartbeat request.
    pub request: ShareGroupHeartbeatRequest,
    /// The client that sent it.
    pub client: Client,
    /// Where it is answered.
    pub reply: Reply<ShareGroupHeartbeatResponse>,
}

impl Heartbeat {
    /// Answers that the member cannot be part of the group.
    pub(crate) fn refuse(self, refusal: &ApiError) {
        self.reply.send(refused(refusal));
    }
}

/// A change of the group on its way to the log, and whom it answers.
#[derive(Debug)]
pub(crate) struct Change {
    next: Box<ShareGroupState>,
    answers: Vec<(Reply<ShareGroupHeartbeatResponse>, ShareGroupHeartbeatResponse)>,
    done: Option<Answer>,
}

/// The pending work that blocks the group's next change.
#[derive(Debug)]
enum Stage {
    Idle,
    /// A change is on its way to the log.
    Writing,
    /// An [`PersisterRequest`] is in flight, with the reply to an admin request if one waits.
    Away(Option<Answer>),
}

/// A share group.
#[derive(Debug)]
pub(crate) struct ShareGroup {
    pub(crate) id: StrBytes,
    state: ShareGroupState,
    /// When each member is taken for dead.
    sessions: BTreeMap<StrBytes, Millis>,
    waiting: Vec<Heartbeat>,
    admin_operations: VecDeque<(AdminOperation, Answer)>,
    /// The group is to be gone once its deliveries are forgotten.
    farewell: Option<Answer>,
    stage: Stage,
    /// No persister request is sent before this time.
    quiet_until: Millis,
    /// Partitions whose deliveries are kept since the last change, and the epoch of that.
    fresh: (i32, Vec<(TopicId, i32)>),
    /// [`Topics::version`] when the subscriptions were last looked up.
    topics_version: i64,
}

impl ShareGroup {
    pub(crate) fn new(id: StrBytes, state: ShareGroupState) -> Self {
        Self {
            id,
            state,
            sessions: BTreeMap::new(),
            waiting: Vec::new(),
            admin_operations: VecDeque::new(),
            farewell: None,
            stage: Stage::Idle,
            quiet_until: 0,
            fresh: (0, Vec::new()),
            topics_version: -1,
        }
    }

    pub(crate) fn replay(&mut self, record: wire::records::group::GroupRecord) {
        self.state.replay(record);
    }

    /// Gives every member a full session timeout.
    pub(crate) fn begin_sessions(&mut self, context: &mut Context<'_>) {
        let until = context.now + context.config.share_session_timeout_ms;
        self.sessions = self.state.members.keys().map(|id| (id.clone(), until)).collect();
        self.advance(context);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state.members.is_empty() && self.waiting.is_empty() && matches!(self.stage, Stage::Idle)
    }

    /// Whether neither the log nor anybody else knows of it.
    pub(crate) fn is_gone(&self) -> bool {
        self.is_empty() && self.admin_operations.is_empty() && self.state == ShareGroupState::default()
    }

    pub(crate) fn subscribed_topics(&self) -> BTreeSet<String> {
        self.state.members.values().flat_map(|member| &member.topics).map(ToString::to_string).collect()
    }

    /// The partitions whose deliveries are kept, with their topics' identities.
    pub(crate) fn kept(&self) -> Vec<(TopicId, TopicPartition)> {
        let topics = self.state.kept.iter();
        let of_topic = |(id, kept): (&TopicId, &state::Kept)| {
            let (id, name) = (*id, kept.name.clone());
            let partition = move |partition: &i32| (id, TopicPartition::new(name.as_str(), *partition));
            kept.partitions.iter().map(partition).collect::<Vec<_>>()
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
            return heartbeat.refuse(&ApiError(
                ResponseError::GroupMaxSizeReached,
                "the group has reached its maximum size",
            ));
        }
        let is_settled = member
            .is_some_and(|member| member.epoch == request.member_epoch && member.epoch == self.state.epoch);
        let says_more = request.subscribed_topic_names.is_some() || request.rack_id.is_some();
        let has_news = self.topics_version != context.topics.version() || self.is_due(context);
        let until = context.now + context.config.share_session_timeout_ms;
        self.sessions.entry(request.member_id.clone()).and_modify(|expires_at| *expires_at = until);
        if is_settled && !says_more && !has_news {
            let answer = self.answer(&self.state, request, context);
            return heartbeat.reply.send(answer);
        }
        self.waiting.push(heartbeat);
        self.advance(context);
    }

    /// Whether a failed persister request is due for a retry.
    fn is_due(&self, context: &Context<'_>) -> bool {
        self.quiet_until != 0 && self.quiet_until <= context.now
    }

    /// Does the next thing that is to be done, unless the last is still on its way.
    pub(crate) fn advance(&mut self, context: &mut Context<'_>) {
        while matches!(self.stage, Stage::Idle) {
            let may_ask = self.quiet_until <= context.now;
            if may_ask && !self.state.forgetting.is_empty() {
                return self.ask(
                    PersisterOperation::Forget { partitions: self.forgotten(context.topics) },
                    None,
                    context,
                );
            }
            if let Some(reply) = self.farewell.take_if(|_| self.state.forgetting.is_empty()) {
                self.write(ShareGroupState::default(), Vec::new(), Some(reply), context);
                continue;
            }
            if self.farewell.is_some() {
                return;
            }
            if let Some((admin_operation, reply)) = self.admin_operations.pop_front() {
                self.carry_out(admin_operation, reply, context);
                continue;
            }
            let expired = self.expired(context.now);
            let is_settled = self.waiting.is_empty()
                && expired.is_empty()
                && self.fresh.1.is_empty()
                && self.topics_version == context.topics.version()
                && !self.is_due(context);
            if is_settled {
                return;
            }
            let new = self.new_partitions(context.topics);
            if !new.is_empty() && may_ask {
                let partitions = new.into_iter().map(|(topic, partition)| (topic, partition, UNDECIDED));
                let state_epoch = self.state.epoch.max(FIRST_EPOCH) + 1;
                let kind = PersisterOperation::Initialize { state_epoch, partitions: partitions.collect() };
                return self.ask(kind, None, context);
            }
            self.quiet_until = if new.is_empty() { 0 } else { self.quiet_until };
            self.take_in(&expired, context);
        }
    }

    /// Applies the queued heartbeats and the expired sessions.
    fn take_in(&mut self, expired: &[StrBytes], context: &mut Context<'_>) {
        let mut next = self.state.clone();
        for member_id in expired {
            tracing::info!(group = %self.id, member = %member_id, "member removed: session or rebalance timeout expired");
            next.remove(member_id);
        }
        let (epoch, fresh) = std::mem::take(&mut self.fresh);
        self.topics_version = context.topics.version();
        let mut result = Vec::new();
        for heartbeat in std::mem::take(&mut self.waiting) {
            match next.apply_heartbeat(&heartbeat.request, &heartbeat.client) {
                Ok(()) => result.push(heartbeat),
                Err(refusal) => heartbeat.refuse(&refusal),
            }
        }
        next.keep(epoch, &fresh, context.topics);
        // Newly initialized partitions get an epoch of their own, as in Kafka.
        let epoch = if fresh.is_empty() { self.state.epoch } else { next.epoch };
        let spec = next.update_subscriptions(epoch, context.topics);
        let interval_ms = context.topics.protocol_settings(&self.id).share_assignment_interval_ms;
        // A member that joins does not wait for the interval: that would leave it idle for a whole heartbeat.
        let is_due = may_assign(next.target_at, interval_ms, context.wall);
        if result
            .iter()
            .map(|heartbeat| heartbeat.request.member_epoch)
            .any(|epoch| epoch == 0 || (epoch > 0 && is_due))
        {
            next.assign(&spec, context.wall);
        }
        result.iter().for_each(|heartbeat| next.catch_up(&heartbeat.request.member_id, &spec));
        let answers = result.into_iter().map(|heartbeat| {
            let answer = self.answer(&next, &heartbeat.request, context);
            (heartbeat.reply, answer)
        });
        let answers = answers.collect();
        self.write(next, answers, None, context);
    }

    fn ask(&mut self, kind: PersisterOperation, reply: Option<Answer>, context: &mut Context<'_>) {
        debug_assert!(matches!(self.stage, Stage::Idle), "a persister request begins in {:?}", self.stage);
        self.stage = Stage::Away(reply);
        context.send(PersisterRequest { group_id: self.id.clone(), kind });
    }

    /// Handles the result of a persister request.
    pub(crate) fn returned(
        &mut self,
        kind: PersisterOperation,
        outcome: Result<(), ResponseError>,
        context: &mut Context<'_>,
    ) {
        let Stage::Away(reply) = std::mem::replace(&mut self.stage, Stage::Idle) else { return };
        match (outcome, kind, reply) {
            // A request that timed out has left state behind, which the deletion of its group did not know of.
            (
                Err(ResponseError::FencedStateEpoch),
                PersisterOperation::Initialize { partitions, .. },
                reply,
            ) if partitions.iter().any(|(topic, at, _)| !self.is_initialized(*topic, *at)) => {
                reply.into_iter().for_each(|reply| reply.send(Err(ResponseError::CoordinatorNotAvailable)));
                let partitions = partitions.into_iter().map(|(topic, at, _)| (topic, at));
                let partitions = partitions.filter(|(topic, at)| !self.is_initialized(*topic, *at)).collect();
                // The retry must not come at once, in case the state cannot be deleted.
                self.quiet_until = context.now + RETRY_MS;
                return self.ask(PersisterOperation::Forget { partitions }, None, context);
            }
            (Err(error), _, Some(reply)) => reply.send(Err(error)),
            (Err(error), ..) => {
                tracing::debug!(group = %self.id, %error, "the share coordinator is not available");
                self.quiet_until = context.now + RETRY_MS;
            }
            (Ok(()), PersisterOperation::Forget { .. }, _) => {
                let next = ShareGroupState { forgetting: BTreeMap::new(), ..self.state.clone() };
                self.write(next, Vec::new(), None, context);
            }
            (Ok(()), PersisterOperation::Initialize { state_epoch, partitions }, reply) => {
                let partitions: Vec<_> = partitions.iter().map(|(topic, at, _)| (*topic, *at)).collect();
                if reply.is_some() {
                    let mut next = self.state.clone();
                    next.keep(state_epoch, &partitions, context.topics);
                    self.write(next, Vec::new(), reply, context);
                } else {
                    // An earlier request's partitions may still wait for the same change.
                    self.fresh.0 = state_epoch;
                    self.fresh.1.extend(partitions);
                }
            }
        }
        self.advance(context);
    }

    fn write(
        &mut self,
        next: ShareGroupState,
        answers: Vec<(Reply<ShareGroupHeartbeatResponse>, ShareGroupHeartbeatResponse)>,
        done: Option<Answer>,
        context: &mut Context<'_>,
    ) {
        debug_assert!(
            matches!(self.stage, Stage::Idle),
            "a change is based on a state that is {:?}",
            self.stage
        );
        let records = record::changes(&self.id, &self.state, &next);
        let change = Change { next: Box::new(next), answers, done };
        if records.is_empty() {
            return self.settle(change, context);
        }
        self.stage = Stage::Writing;
        context.append(records, Step::Shared { group_id: self.id.clone(), change });
    }

    /// The log has a change, or has refused it: then nothing was said.
    pub(crate) fn changed(&mut self, change: Change, appended: Appended, context: &mut Context<'_>) {
        debug_assert!(matches!(self.stage, Stage::Writing), "an append ends in {:?}", self.stage);
        self.stage = Stage::Idle;
        match appended {
            Ok(_) => self.settle(change, context),
            Err(error) => {
                let error = ResponseError::from(error);
                let refusal = ApiError(error, "the group's state could not be written");
                change.answers.into_iter().for_each(|(reply, _)| reply.send(refused(&refusal)));
                change.done.into_iter().for_each(|reply| reply.send(Err(error)));
                self.farewell.take().into_iter().for_each(|reply| reply.send(Err(error)));
                self.sessions.values_mut().for_each(|at| *at = (*at).max(context.now + RETRY_MS));
                self.quiet_until = context.now + RETRY_MS;
                self.topics_version = -1;
                // Otherwise it is tried again by then, not before.
                if self.waiting.is_empty() && self.admin_operations.is_empty() {
                    return;
                }
            }
        }
        self.advance(context);
    }

    fn settle(&mut self, change: Change, context: &Context<'_>) {
        self.state = *change.next;
        let until = context.now + context.config.share_session_timeout_ms;
        self.sessions.retain(|member_id, _| self.state.members.contains_key(member_id));
        for member_id in self.state.members.keys() {
            self.sessions.entry(member_id.clone()).or_insert(until);
        }
        change.answers.into_iter().for_each(|(reply, answer)| reply.send(answer));
        change.done.into_iter().for_each(|reply| reply.send(Ok(())));
    }

    /// When [`Self::advance`] has something to do, if nobody speaks before.
    pub(crate) fn deadline(&self) -> Option<Millis> {
        let retry = (self.quiet_until != 0).then_some(self.quiet_until);
        self.sessions.values().copied().chain(retry).min().filter(|_| matches!(self.stage, Stage::Idle))
    }

    fn expired(&self, now: Millis) -> Vec<StrBytes> {
        let expired = self.sessions.iter().filter(|(_, expires_at)| **expires_at <= now);
        expired.map(|(member_id, _)| member_id.clone()).collect()
    }

    fn is_initialized(&self, topic: TopicId, partition: i32) -> bool {
        self.state.kept.get(&topic).is_some_and(|kept| kept.partitions.contains(&partition))
            || self.fresh.1.contains(&(topic, partition))
    }

    /// The partitions that members read or are about to, and whose deliveries are not kept.
    fn new_partitions(&self, topics: &dyn Topics) -> Vec<(TopicId, i32)> {
        let known = self.state.members.values().flat_map(|member| &member.topics);
        let data = self.waiting.iter().filter_map(|waiting| waiting.request.subscribed_topic_names.as_ref());
        let names: BTreeSet<&str> =
            known.map(|name| name.as_str()).chain(data.flatten().map(|name| name.0.as_str())).collect();
        let fresh: BTreeSet<_> = self.fresh.1.iter().collect();
        let is_kept = |topic: TopicId, partition: i32| {
            fresh.contains(&(topic, partition))
                || self.state.kept.get(&topic).is_some_and(|kept| kept.partitions.contains(&partition))
        };
        let known = names.into_iter().filter_map(|name| topics.by_name(name));
        let partitions =
            known.flat_map(|topic| (0..topic.partitions).map(move |partition| (topic.id, partition)));
        partitions.filter(|(topic, partition)| !is_kept(*topic, *partition)).collect()
    }

    /// Every partition of the topics that are to be forgotten. Of one that was deleted nothing is kept.
    fn forgotten(&self, topics: &dyn Topics) -> Vec<(TopicId, i32)> {
        let known = self.state.forgetting.keys().filter_map(|topic| topics.by_id(*topic));
        known.flat_map(|topic| (0..topic.partitions).map(move |partition| (topic.id, partition))).collect()
    }

    /// The heartbeat response. It includes the assignment only if that has changed.
    fn answer(
        &self,
        next: &ShareGroupState,
        request: &ShareGroupHeartbeatRequest,
        context: &Context<'_>,
    ) -> ShareGroupHeartbeatResponse {
        let told = ShareGroupHeartbeatResponse::default().with_member_id(Some(request.member_id.clone()));
        let Some(member) = next.members.get(&request.member_id) else {
            return told.with_member_epoch(request.member_epoch);
        };
        // A member that joins, or has missed a response, sends its subscription.
        let had = self.state.members.get(&request.member_id).map(|member| &member.assigned);
        let is_dirty = had != Some(&member.assigned) || request.subscribed_topic_names.is_some();
        told.with_member_epoch(member.epoch)
            .with_heartbeat_interval_ms(context.config.share_heartbeat_interval_ms)
            .with_assignment(is_dirty.then(|| {
                let of_topic = |topic: TopicId, partitions| {
                    response::TopicPartitions::default().with_topic_id(topic.0).with_partitions(partitions)
                };
                response::Assignment::default().with_topic_partitions(by_topic(&member.assigned, of_topic))
            }))
    }
}

fn refused(ApiError(error, message): &ApiError) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(StrBytes::from_static_str(message)))
}
