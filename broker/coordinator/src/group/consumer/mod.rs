//! A consumer group (KIP-848): the coordinator assigns the partitions, and heartbeat responses tell each
//! member which to revoke and which to add while the others keep consuming.
//!
//! Heartbeats that arrive while a change is being written are batched into the next change.

mod assignor;
mod classic_member;
mod describe;
mod filter;
mod heartbeat;
mod offsets;
mod pattern;
mod reconcile;
mod record;
mod state;
mod topics;

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, JoinGroupResponse,
};
use kafka_protocol::protocol::StrBytes;
use wire::records::group::GroupRecord;

use crate::group::classic::{self, Client};
use crate::group::sessions::{Sessions, Timeouts};
use crate::group::settings::may_assign;
use crate::group::subscription::CONSUMER;
use crate::group::{Context, FIRST_EPOCH, ProtocolSettings, Step};
use crate::journal::{Appended, Millis, Reply};

pub use filter::TopicFilter;
pub use topics::{Topic, Topics};

pub(crate) use assignor::{Assignment, GroupSpec, Partitions, shared};
pub(crate) use classic_member::ClassicMetadata;
pub(crate) use heartbeat::ApiError;
pub(crate) use record::{by_topic, changes, differences, from_target, tombstones, with_epochs};
pub(crate) use state::{GroupState, Member, MemberState};

use heartbeat::{HeartbeatResult, Policy, assignment, is_complete, owned_partitions};

/// The backoff before a failed member removal is written again.
const RETRY_MS: Millis = 1_000;

/// A heartbeat, from whom, and where its response goes.
#[derive(Debug)]
pub struct Heartbeat {
    /// The heartbeat request.
    pub request: ConsumerGroupHeartbeatRequest,
    /// The client that sent it.
    pub client: Client,
    /// Where it is answered.
    pub reply: Reply<ConsumerGroupHeartbeatResponse>,
}

/// A member's heartbeat data, from either protocol.
#[derive(Debug)]
struct HeartbeatData {
    request: ConsumerGroupHeartbeatRequest,
    client: Client,
    terms: Option<ClassicMetadata>,
    listener: Listener,
}

/// Where a member is answered, in the protocol that it speaks.
#[derive(Debug)]
enum Listener {
    Consumer(Reply<ConsumerGroupHeartbeatResponse>),
    Classic { reply: Reply<JoinGroupResponse>, protocol: StrBytes },
    Nobody,
}

impl Listener {
    fn send(self, answer: ConsumerGroupHeartbeatResponse) {
        match self {
            Self::Consumer(reply) => reply.send(answer),
            Self::Classic { reply, protocol } => reply.send(
                JoinGroupResponse::default()
                    .with_error_code(answer.error_code)
                    .with_generation_id(if answer.error_code == 0 { answer.member_epoch } else { -1 })
                    .with_protocol_type(Some(CONSUMER.into()))
                    .with_protocol_name(Some(protocol))
                    .with_member_id(answer.member_id.unwrap_or_default()),
            ),
            Self::Nobody => {}
        }
    }
}

impl Heartbeat {
    /// Answers that the member cannot be part of the group.
    pub(crate) fn refuse(self, error: ResponseError, message: &'static str) {
        self.reply.send(refused(&ApiError(error, message)));
    }
}

/// A change of the group on its way to the log, and whom it answers.
#[derive(Debug)]
pub(crate) struct Change {
    next: Box<GroupState>,
    answers: Vec<(Listener, ConsumerGroupHeartbeatResponse)>,
}

/// A consumer group, without its offsets.
#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    pub(crate) id: StrBytes,
    pub(crate) state: GroupState,
    sessions: Sessions,
    /// Heartbeats that wait for the pending change.
    waiting: Vec<HeartbeatData>,
    /// Whether a change is on its way to the log.
    writing: bool,
    /// The members that the pending change removes. They must not get a successful response, because others
    /// get their partitions.
    leaving: BTreeSet<StrBytes>,
    /// Whether the log still has the classic group that this one was.
    was_classic: bool,
    /// [`Topics::version`] when the subscriptions were last looked up.
    topics_version: i64,
    /// The hash of the topic names that the regular expressions were last matched against.
    names_hash: Option<u64>,
    /// The filter of the last heartbeat. Until there is one, regular expressions keep their stored results.
    filter: Option<TopicFilter>,
}

impl ConsumerGroup {
    pub(crate) fn new(id: StrBytes, state: GroupState) -> Self {
        Self {
            id,
            state,
            sessions: Sessions::default(),
            waiting: Vec::new(),
            writing: false,
            leaving: BTreeSet::new(),
            was_classic: false,
            topics_version: -1,
            names_hash: None,
            filter: None,
        }
    }

    /// Converts a classic group when a member joins with the consumer protocol.
    pub(crate) fn upgraded(id: StrBytes, state: GroupState, context: &Context<'_>) -> Self {
        let mut group = Self { was_classic: true, ..Self::new(id, state) };
        group.begin_sessions(context);
        group
    }

    /// Starts the deadlines of members that have none.
    pub(crate) fn begin_sessions(&mut self, context: &Context<'_>) {
        let timeouts = |member: &Member| Timeouts {
            session_ms: member.session_timeout_ms().unwrap_or(context.config.consumer_session_timeout_ms),
            revocation_ms: (member.state == MemberState::Revoking)
                .then_some(member.rebalance_timeout_ms.into()),
        };
        self.sessions
            .update(self.state.members.iter().map(|(id, member)| (id, timeouts(member))), context.now);
    }

    fn alive(&mut self, member_id: &StrBytes, context: &Context<'_>) {
        let own_timeout_ms = self.state.members.get(member_id).and_then(Member::session_timeout_ms);
        let timeout_ms = own_timeout_ms.unwrap_or(context.config.consumer_session_timeout_ms);
        self.sessions.renew(member_id, context.now + timeout_ms);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state.members.is_empty() && !self.writing
    }

    /// Whether the group has no record in the log, and none on its way there.
    pub(crate) fn is_unwritten(&self) -> bool {
        self.is_empty() && self.state.epoch == 0
    }

    pub(crate) fn subscribed_topics(&self) -> BTreeSet<String> {
        let names = self.state.members.values().flat_map(|member| self.state.subscription(member));
        names.map(str::to_owned).collect()
    }

    pub(crate) fn heartbeat(&mut self, heartbeat: Heartbeat, filter: TopicFilter, context: &mut Context<'_>) {
        if self.filter.replace(filter).is_none() {
            self.topics_version = -1;
        }
        let Heartbeat { request, client, reply } = heartbeat;
        if self.is_dirty(&request, context.topics) {
            self.apply_heartbeat(
                HeartbeatData { request, client, terms: None, listener: Listener::Consumer(reply) },
                context,
            );
        } else {
            self.alive(&request.member_id, context);
            reply.send(self.answer(&self.state, &request.member_id, false, context));
        }
    }

    fn apply_heartbeat(&mut self, data: HeartbeatData, context: &mut Context<'_>) {
        self.alive(&data.request.member_id, context);
        self.waiting.push(data);
        self.advance(context);
    }

    /// Whether there is more to a heartbeat than that its member is alive.
    fn is_dirty(&self, request: &ConsumerGroupHeartbeatRequest, topics: &dyn Topics) -> bool {
        let says_more = request.subscribed_topic_names.is_some()
            || request.subscribed_topic_regex.is_some()
            || request.server_assignor.is_some()
            || request.rack_id.is_some()
            || request.rebalance_timeout_ms >= 0
            || request.topic_partitions.is_some();
        let member = self.state.members.get(&request.member_id);
        let settled = member.is_some_and(|member| {
            let up_to_date = member.epoch == self.state.epoch && member.epoch == request.member_epoch;
            up_to_date && member.state == MemberState::Stable && member.instance_id == request.instance_id
        });
        let leaves = self.leaving.contains(&request.member_id);
        says_more || !settled || leaves || self.topics_version != topics.version()
    }

    /// Takes in what has been said, unless the last change is still on its way.
    pub(crate) fn advance(&mut self, context: &mut Context<'_>) {
        let topics = context.topics;
        let expired = self.sessions.expired(context.now);
        let is_settled =
            self.waiting.is_empty() && expired.is_empty() && self.topics_version == topics.version();
        if self.writing || is_settled {
            return;
        }
        let mut next = self.state.clone();
        for member_id in &expired {
            tracing::info!(group = %self.id, member = %member_id, "member removed: session or rebalance timeout expired");
            next.remove(member_id);
        }
        if self.topics_version != topics.version() {
            self.topics_version = topics.version();
            if let Some(filter) = &self.filter {
                next.match_again(&mut self.names_hash, filter, topics, context.wall);
            }
        }
        let filter = self.filter.clone().unwrap_or_default();
        let settings = topics.protocol_settings(&self.id);
        let policy = Policy { filter: &filter, assignors: &settings.consumer_assignors };
        let mut result = Vec::new();
        for data in std::mem::take(&mut self.waiting) {
            match next.apply_heartbeat(&data.request, &data.client, data.terms, &policy, context) {
                Ok(outcome) => result.push((data.request, data.listener, outcome)),
                Err(refusal) => data.listener.send(refused(&refusal)),
            }
        }
        let spec = next.update_subscriptions(self.state.epoch.max(FIRST_EPOCH), topics);
        // As in Kafka, only a heartbeat that can receive the new assignment computes it.
        if result.iter().any(|(.., outcome)| matches!(outcome, HeartbeatResult::Present(_)))
            && may_assign(next.target_at, settings.consumer_assignment_interval_ms, context.wall)
        {
            next.assign(&spec, &policy, context.wall);
        }
        let answers = result.into_iter().map(|(request, listener, result)| {
            let answer = match result {
                HeartbeatResult::Left(epoch) => left(&request.member_id, epoch),
                HeartbeatResult::Present(member_id) => {
                    next.reconcile(&member_id, owned_partitions(&request).as_ref(), &spec);
                    let complete = request.member_epoch == 0 || is_complete(&request);
                    self.answer(&next, &member_id, complete, context)
                }
            };
            (listener, answer)
        });
        let answers: Vec<_> = answers.collect();
        debug_assert!(next.epoch >= self.state.epoch, "the group epoch never goes back");
        let records = self.records(&next, &settings);
        let leaving = self.state.members.keys().filter(|id| !next.members.contains_key(*id));
        let leaving = leaving.cloned().collect();
        let change = Change { next: Box::new(next), answers };
        if records.is_empty() {
            return self.settle(change, context);
        }
        (self.writing, self.leaving) = (true, leaving);
        context.append(records, Step::Changed { group_id: self.id.clone(), change });
    }

    /// The log has a change, or has refused it: then nothing was said.
    pub(crate) fn changed(&mut self, change: Change, appended: Appended, context: &mut Context<'_>) {
        debug_assert!(self.writing, "a group is neither replaced nor removed while its change is written");
        self.writing = false;
        self.leaving.clear();
        match appended {
            Ok(_) => {
                self.was_classic = false;
                self.settle(change, context);
            }
            Err(error) => {
                let refusal = ApiError(error.into(), "the group's state could not be written");
                change.answers.into_iter().for_each(|(listener, _)| listener.send(refused(&refusal)));
                self.sessions.postpone(context.now + RETRY_MS);
                // Topic changes that were not written are checked again at the next heartbeat.
                (self.topics_version, self.names_hash) = (-1, None);
            }
        }
        if !self.waiting.is_empty() {
            self.advance(context);
        }
    }

    fn settle(&mut self, change: Change, context: &Context<'_>) {
        for (member_id, member) in self.state.members.iter().filter(|(_, member)| !member.revoking.is_empty())
        {
            if change
                .next
                .members
                .get(member_id)
                .is_some_and(|next| next.revoking.is_disjoint(&member.revoking))
            {
                self.sessions.end_revocation(member_id);
            }
        }
        self.state = *change.next;
        self.begin_sessions(context);
        change.answers.into_iter().for_each(|(listener, answer)| listener.send(answer));
    }

    /// When [`Self::advance`] has something to do, if no member speaks before.
    pub(crate) fn deadline(&self) -> Option<Millis> {
        self.sessions.deadline().filter(|_| !self.writing)
    }

    fn records(&self, next: &GroupState, settings: &ProtocolSettings) -> Vec<GroupRecord> {
        let mut records = if !self.was_classic {
            changes(&self.id, &self.state, next)
        } else if next.epoch == 0 && next.members.is_empty() {
            Vec::new()
        } else {
            // The log may have refused to forget what the group was before it was classic.
            let former = classic::tombstones(&self.id).into_iter().chain(tombstones(&self.id));
            former.chain(changes(&self.id, &GroupState::default(), next)).collect()
        };
        if settings.has_first_release_brokers {
            records.iter_mut().for_each(record::encode_for_first_release);
        }
        records
    }

    /// The heartbeat response. It includes the assignment only if that has changed.
    fn answer(
        &self,
        next: &GroupState,
        member_id: &StrBytes,
        complete: bool,
        context: &Context<'_>,
    ) -> ConsumerGroupHeartbeatResponse {
        let had = self.state.members.get(member_id).map(|member| &member.assigned);
        let Some(member) = next.members.get(member_id) else {
            return refused(&ApiError(ResponseError::UnknownMemberId, "the group has no such member"));
        };
        let news = complete || had != Some(&member.assigned);
        ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(member_id.clone()))
            .with_member_epoch(member.epoch)
            .with_heartbeat_interval_ms(context.config.consumer_heartbeat_interval_ms)
            .with_assignment(news.then(|| assignment(&member.assigned)))
    }
}

fn left(member_id: &StrBytes, epoch: i32) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse::default().with_member_id(Some(member_id.clone())).with_member_epoch(epoch)
}

fn refused(refusal: &ApiError) -> ConsumerGroupHeartbeatResponse {
    let ApiError(error, message) = refusal;
    ConsumerGroupHeartbeatResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(StrBytes::from_static_str(message)))
}
