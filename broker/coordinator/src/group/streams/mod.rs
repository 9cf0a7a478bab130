//! A streams group (KIP-1071): the coordinator derives tasks from the application's topology, and assigns
//! them as it assigns the partitions of a consumer group.
//!
//! Heartbeats that arrive while a change is being written are batched into the next change.

mod assignor;
mod configure;
mod describe;
mod description;
mod heartbeat;
mod member;
mod membership;
mod offsets;
mod reconcile;
mod record;
mod requests;
mod response;
mod state;
mod status;
mod tasks;
mod topology;
mod validate;

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::messages::streams::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TopicInfo};
use wire::records::streams_group::StreamsGroupRecord;

pub(crate) use record::tombstones;
pub use status::{StreamsError, StreamsStatus, summarize};
pub use validate::check_streams_heartbeat;

use super::consumer::MemberState;
use super::sessions::{Sessions, Timeouts};
use super::{Client, Context, Step, StreamsSettings, classic};
use crate::journal::{AppendError, Appended, Millis, Record, Reply};
use description::Description;
use state::{AssignmentInputs, Member, StreamsState};

/// The backoff before a failed member removal is written again.
const RETRY_MS: Millis = 1_000;

/// The first version whose clients can be asked for the topology description.
const DESCRIPTION_VERSION: i16 = 1;

/// A heartbeat, its sender, and the channel for its response.
#[derive(Debug)]
pub struct Heartbeat {
    /// The heartbeat request.
    pub request: StreamsGroupHeartbeatRequest,
    /// The request's version.
    pub version: i16,
    /// The client that sent it.
    pub client: Client,
    /// The channel for the result.
    pub reply: Reply<HeartbeatResult>,
}

/// The response to a heartbeat, and the work that it leaves to the broker.
#[derive(Clone, Debug)]
pub struct HeartbeatResult {
    /// The response.
    pub response: StreamsGroupHeartbeatResponse,
    /// The internal topics to create.
    pub missing_topics: Vec<TopicInfo>,
}

impl From<StreamsError> for HeartbeatResult {
    fn from(error: StreamsError) -> Self {
        Self { response: error.into(), missing_topics: Vec::new() }
    }
}

/// A change on its way to the log, and the results that wait for it.
#[derive(Debug)]
pub(crate) struct Change {
    next: Box<StreamsState>,
    results: Vec<(Heartbeat, HeartbeatResult)>,
}

/// A streams group, without its offsets.
#[derive(Debug, Default)]
pub(crate) struct StreamsGroup {
    id: StrBytes,
    state: StreamsState,
    sessions: Sessions,
    description: Description,
    /// Heartbeats that wait for the pending change.
    waiting: Vec<Heartbeat>,
    /// Whether a change is on its way to the log.
    writing: bool,
    /// The members that the pending change removes.
    leaving: BTreeSet<StrBytes>,
}

impl StreamsGroup {
    pub(crate) fn new(id: StrBytes) -> Self {
        Self { id, ..Self::default() }
    }

    pub(crate) fn replay(&mut self, record: StreamsGroupRecord) {
        self.state.replay(record);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state.members.is_empty() && !self.writing
    }

    /// Whether the group has no record in the log, and none on its way there.
    pub(crate) fn is_unwritten(&self) -> bool {
        self.is_empty() && self.state.epoch == 0
    }

    /// Starts the deadlines of members that have none.
    pub(crate) fn begin_sessions(&mut self, context: &Context<'_>) {
        let session_ms = self.settings(context).session_timeout_ms;
        let timeouts = |member: &Member| {
            let is_revoking = member.current.state == MemberState::Revoking;
            Timeouts {
                session_ms,
                revocation_ms: is_revoking.then_some(member.metadata.rebalance_timeout_ms.into()),
            }
        };
        self.sessions
            .update(self.state.members.iter().map(|(id, member)| (id, timeouts(member))), context.now);
    }

    fn settings(&self, context: &Context<'_>) -> StreamsSettings {
        context.topics.protocol_settings(&self.id).streams
    }

    fn heartbeat(&mut self, heartbeat: Heartbeat, context: &mut Context<'_>) {
        let settings = self.settings(context);
        let request = &heartbeat.request;
        if let Some(member) = self.unchanged_member(request, &settings, context) {
            let result = self.state.response(&heartbeat, member, &settings);
            return self.respond(heartbeat, result, &settings, context.now);
        }
        // A member that waits for a slow log must not expire meanwhile.
        if self
            .state
            .members
            .get(&request.member_id)
            .is_some_and(|member| member.current.epoch == request.member_epoch)
        {
            self.sessions.renew(&request.member_id, context.now + settings.session_timeout_ms);
        }
        self.waiting.push(heartbeat);
        self.advance(context);
    }

    /// The member, if its heartbeat only shows that it is alive. Such a heartbeat needs no copy of the state.
    fn unchanged_member(
        &self,
        request: &StreamsGroupHeartbeatRequest,
        settings: &StreamsSettings,
        context: &Context<'_>,
    ) -> Option<&Member> {
        let state = &self.state;
        let member = state.members.get(&request.member_id)?;
        let (version, configured) = state.configured.as_ref()?;
        let minimal = StreamsGroupHeartbeatRequest {
            group_id: request.group_id.clone(),
            member_id: request.member_id.clone(),
            member_epoch: member.current.epoch,
            endpoint_information_epoch: request.endpoint_information_epoch,
            instance_id: member.metadata.instance_id.clone(),
            ..StreamsGroupHeartbeatRequest::default()
        };
        // The pending change may remove the member, and give its tasks to others.
        let is_unchanged = !self.writing
            && *request == minimal
            && state.is_reconciled(member)
            && state.epoch == state.target_epoch
            && *version == context.topics.version()
            && state.inputs == AssignmentInputs::new(state.topology.as_ref()?, configured, settings);
        is_unchanged.then_some(member)
    }

    /// Applies the queued heartbeats and the deadlines that have passed, unless a change is being written.
    pub(crate) fn advance(&mut self, context: &mut Context<'_>) {
        if self.writing || (self.waiting.is_empty() && self.deadline().is_none_or(|at| at > context.now)) {
            return;
        }
        let (mut next, settings) = (self.state.clone(), self.settings(context));
        for member_id in self.sessions.expired(context.now) {
            tracing::info!(group = %self.id, member = %member_id, "member removed: session or rebalance timeout expired");
            next.remove(&member_id);
        }
        if next.delayed_until.is_some_and(|until| until <= context.now) {
            next.assign(&settings, context);
        }
        let mut results = Vec::new();
        for heartbeat in std::mem::take(&mut self.waiting) {
            match next.apply(&heartbeat, &settings, context) {
                Ok(result) => results.push((heartbeat, result)),
                Err(error) => heartbeat.reply.send(error.into()),
            }
        }
        debug_assert!(next.epoch >= self.state.epoch, "the group epoch never goes back");
        let changes = record::changes(&self.id, &self.state, &next);
        let change = Change { next: Box::new(next), results };
        if changes.is_empty() {
            return self.commit(change, context);
        }
        // The log can still have the empty classic group that this one replaces.
        let replaced = if self.state.epoch == 0 { classic::tombstones(&self.id) } else { Vec::new() };
        let records: Vec<Record> =
            replaced.into_iter().map(Into::into).chain(changes.into_iter().map(Into::into)).collect();
        self.writing = true;
        self.leaving =
            self.state.members.keys().filter(|id| !change.next.members.contains_key(*id)).cloned().collect();
        context.append(records, Step::Streams { group_id: self.id.clone(), change });
    }

    /// Handles the outcome of a change's append.
    pub(crate) fn changed(&mut self, change: Change, appended: Appended, context: &mut Context<'_>) {
        debug_assert!(self.writing, "a group is neither replaced nor removed while its change is written");
        self.writing = false;
        self.leaving.clear();
        match appended {
            Ok(_) => self.commit(change, context),
            Err(error) => {
                let code = if error == AppendError::TooLarge {
                    ResponseError::UnknownServerError
                } else {
                    error.into()
                };
                let error =
                    StreamsError::new(code, format!("The group's state could not be written: {error}."));
                change
                    .results
                    .into_iter()
                    .for_each(|(heartbeat, _)| heartbeat.reply.send(error.clone().into()));
                self.sessions.postpone(context.now + RETRY_MS);
                self.state.delayed_until =
                    self.state.delayed_until.map(|until| until.max(context.now + RETRY_MS));
            }
        }
        self.advance(context);
    }

    fn commit(&mut self, change: Change, context: &Context<'_>) {
        for (member_id, member) in &self.state.members {
            let revoking = &member.current.revoking;
            let has_revoked = |next: &Member| next.current.revoking.is_disjoint(revoking);
            if !revoking.is_empty() && change.next.members.get(member_id).is_some_and(has_revoked) {
                self.sessions.end_revocation(member_id);
            }
        }
        self.state = *change.next;
        self.begin_sessions(context);
        let settings = self.settings(context);
        for (heartbeat, result) in change.results {
            self.respond(heartbeat, result, &settings, context.now);
        }
    }

    fn respond(
        &mut self,
        heartbeat: Heartbeat,
        mut result: HeartbeatResult,
        settings: &StreamsSettings,
        now: Millis,
    ) {
        let response = &mut result.response;
        if response.member_epoch > 0 {
            self.sessions.renew(&response.member_id, now + settings.session_timeout_ms);
            let is_stale = response
                .status
                .iter()
                .flatten()
                .any(|status| status.status_code == StreamsStatus::StaleTopology as i8);
            response.topology_description_required = settings.stores_topology_descriptions
                && heartbeat.version >= DESCRIPTION_VERSION
                && !is_stale
                && self.description.take_request(now);
        }
        heartbeat.reply.send(result);
    }

    /// The time at which [`Self::advance`] has something to do without a heartbeat.
    pub(crate) fn deadline(&self) -> Option<Millis> {
        self.sessions.deadline().into_iter().chain(self.state.delayed_until).min().filter(|_| !self.writing)
    }
}
