//! A streams group (KIP-1071): the coordinator derives tasks from the application's topology, and assigns
//! them as it assigns the partitions of a consumer group.

mod assignor;
mod configure;
mod describe;
mod description;
mod heartbeat;
mod member;
mod members;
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

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::messages::streams::{
    DescribedGroup, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TopicInfo,
};
use wire::records::streams_group::StreamsGroupRecord;

pub(crate) use record::{changes, tombstones};
pub(crate) use state::StreamsState;
pub use status::{StreamsError, StreamsStatus, summarize};
pub use validate::check_streams_heartbeat;

use super::runtime::{RETRY_MS, Renewal, Revocation, Runtime};
use super::{Client, Context, StreamsSettings};
use crate::journal::{AppendError, Millis, Reply};
use description::Description;
use state::{AssignmentInputs, Member};
use tasks::Tasks;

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

/// The response to a heartbeat, and the internal topics that the broker must create for the group.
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

/// A streams group, without its offsets.
#[derive(Debug)]
pub(crate) struct StreamsGroup {
    pub(crate) id: StrBytes,
    pub(crate) state: Arc<StreamsState>,
    description: Description,
}

impl StreamsGroup {
    pub(crate) fn new(id: StrBytes, state: Arc<StreamsState>) -> Self {
        Self { id, state, description: Description::default() }
    }

    pub(crate) fn replay(&mut self, record: StreamsGroupRecord) {
        Arc::make_mut(&mut self.state).replay(record);
    }

    pub(crate) fn roll_back(&mut self, committed: Arc<StreamsState>, context: &Context<'_>) {
        self.state = committed;
        if let Some(until) = self.state.delayed_until {
            Arc::make_mut(&mut self.state).delayed_until = Some(until.max(context.now + RETRY_MS));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state.members.is_empty()
    }

    pub(crate) fn attach_description(&self, described: &mut DescribedGroup) {
        self.description.attach(described);
    }

    /// Returns a `Renewal` for each member, which the caller applies to restart the member's session and rebalance
    /// timeouts.
    pub(crate) fn renewals(&self, context: &Context<'_>) -> Vec<Renewal> {
        let settings = self.settings(context);
        self.state.members.ids().filter_map(|id| self.renewal(id, None, &settings)).collect()
    }

    fn renewal(
        &self,
        member_id: &StrBytes,
        was_revoking: Option<&Tasks>,
        settings: &StreamsSettings,
    ) -> Option<Renewal> {
        let Member { current, metadata, .. } = &**self.state.members.get(member_id)?;
        Some(Renewal {
            member_id: member_id.clone(),
            session_ms: settings.session_timeout_ms,
            revocation: Revocation::between(was_revoking, &current.revoking, metadata.rebalance_timeout_ms),
        })
    }

    fn settings(&self, context: &Context<'_>) -> StreamsSettings {
        context.topics.protocol_settings(&self.id).streams
    }

    /// Handles a StreamsGroupHeartbeat, and returns whether it was accepted.
    fn heartbeat(&mut self, heartbeat: Heartbeat, context: &mut Context<'_>) -> bool {
        let settings = self.settings(context);
        let request = &heartbeat.request;
        let was_revoking = self.state.members.get(&request.member_id).map(|it| it.current.revoking.clone());
        let outcome = match self.unchanged_member(request, &settings, context) {
            Some(member) => Ok(self.state.response(&heartbeat, member, &settings)),
            None => Arc::make_mut(&mut self.state).apply(&heartbeat, &settings, context),
        };
        let mut result = match outcome {
            Ok(result) => result,
            Err(error) => {
                heartbeat.reply.send(error.into());
                return false;
            }
        };

        if request.member_epoch > 0
            && context.runtime.sessions.needs_assignment(&request.member_id)
            && let Some(member) = self.state.members.get(&request.member_id)
        {
            response::add_assignment(&mut result.response, member);
            self.state.add_endpoints(&mut result.response);
        }
        if heartbeat.version >= DESCRIPTION_VERSION && settings.stores_topology_descriptions {
            self.request_description(&mut result.response, context.now);
        }
        let renewal = self.renewal(&request.member_id, was_revoking.as_ref(), &settings);
        let reply = heartbeat.reply;
        context.runtime.respond(renewal, |written| match written {
            Ok(()) => reply.send(result),
            Err(error) => reply.send(not_written(error).into()),
        });
        true
    }

    /// Returns the member if its heartbeat is only a keep-alive that changes nothing. The caller can then respond
    /// without cloning the group's copy-on-write state.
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
        let is_unchanged = *request == minimal
            && state.is_reconciled(member)
            && state.epoch == state.target_epoch
            && *version == context.topics.version()
            && state.inputs == AssignmentInputs::new(state.topology.as_ref()?, configured, settings);
        is_unchanged.then_some(member)
    }

    /// Sets the response flag that asks the member to send the topology description, if none is stored yet and the
    /// member's topology is up to date.
    fn request_description(&mut self, response: &mut StreamsGroupHeartbeatResponse, now: Millis) {
        let mut status = response.status.iter().flatten();
        let is_stale = status.any(|status| status.status_code == StreamsStatus::StaleTopology as i8);
        response.topology_description_required =
            response.member_epoch > 0 && !is_stale && self.description.take_request(now);
    }

    /// Removes the members whose session or rebalance timeout has expired, and ends the initial rebalance
    /// delay.
    pub(crate) fn tick(&mut self, context: &mut Context<'_>) {
        let is_member = |member_id: &StrBytes| self.state.members.contains(member_id);
        for member_id in context.take_expired(&self.id, is_member) {
            Arc::make_mut(&mut self.state).remove(&member_id);
        }

        if self.state.delayed_until.is_some_and(|until| until <= context.now) {
            let settings = self.settings(context);
            Arc::make_mut(&mut self.state).assign(&settings, context);
        }
    }

    /// Returns the time at which [`Self::tick`] must next be called, if any timeout is pending.
    pub(crate) fn deadline(&self, runtime: &Runtime) -> Option<Millis> {
        runtime.sessions.deadline().into_iter().chain(self.state.delayed_until).min()
    }
}

fn not_written(error: AppendError) -> StreamsError {
    let code = if error == AppendError::TooLarge { ResponseError::UnknownServerError } else { error.into() };
    StreamsError::new(code, format!("The group's state could not be written: {error}."))
}
