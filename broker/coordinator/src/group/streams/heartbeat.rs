//! Applies a StreamsGroupHeartbeat to the group's state.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::messages::streams::{
    Assignment, KeyValue, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TaskOffset,
};
use wire::records::streams_group::MemberMetadataValue;

use super::assignor::{self, MemberSpec};
use super::configure::ConfiguredTopology;
use super::state::{AWAY, AssignmentInputs, JOINS, LEAVES, Member, StreamsState};
use super::status::StreamsError;
use super::tasks::{self, Role, TaskId, Tasks};
use super::topology::GroupTopology;
use super::{Heartbeat, HeartbeatResult, StreamsSettings};
use crate::group::consumer::MemberState;
use crate::group::settings::may_assign;
use crate::group::{Context, FIRST_EPOCH, Topics};
use crate::journal::{Millis, owned_text};

type Outcome<T> = Result<T, StreamsError>;

impl StreamsState {
    /// Applies a heartbeat. Nothing has changed if it is refused.
    pub(super) fn apply(
        &mut self,
        heartbeat: &Heartbeat,
        settings: &StreamsSettings,
        context: &Context<'_>,
    ) -> Outcome<HeartbeatResult> {
        let request = &heartbeat.request;
        if matches!(request.member_epoch, LEAVES | AWAY) {
            return self.leave(request);
        }
        let owned = tasks::owned(request);
        let former_id = self.admit(request, owned.as_ref(), settings)?;
        let (topology, configured) = self.configure(request, context.topics)?;
        check_owned(owned.as_ref(), &configured)?;

        if self.epoch == 0 {
            (self.epoch, self.target_epoch) = (FIRST_EPOCH, FIRST_EPOCH);
        }
        if self.members.is_empty() && settings.initial_rebalance_delay_ms > 0 {
            self.delayed_until = Some(context.now + settings.initial_rebalance_delay_ms);
        }
        let member_id = owned_text(&request.member_id);
        let former = self.members.remove(&former_id).unwrap_or_default();
        let member = former.updated(heartbeat, former_id != member_id);
        let inputs = AssignmentInputs::new(&topology, &configured, settings);
        if inputs != self.inputs || needs_assignment(&former.metadata, &member.metadata) {
            self.epoch += 1;
        }
        (self.inputs, self.topology) = (inputs, Some(topology));
        self.members.insert(member_id.clone(), member);
        if let Some(target) = self.target.remove(&former_id) {
            self.target.insert(member_id.clone(), target);
        }
        self.assign(settings, context.now);
        self.reconcile(&member_id, owned.as_ref());
        if request.shutdown_application {
            self.shutdown_by.get_or_insert_with(|| member_id.clone());
        }
        Ok(self.report_change(heartbeat, &former, settings))
    }

    /// The response after a change from `former`.
    fn report_change(
        &mut self,
        heartbeat: &Heartbeat,
        former: &Member,
        settings: &StreamsSettings,
    ) -> HeartbeatResult {
        let request = &heartbeat.request;
        let Some(member) = self.members.get(&request.member_id) else {
            return StreamsError::unknown_member().into();
        };
        let has_changed = member.current.assigned != former.current.assigned;
        let endpoint = &member.metadata.user_endpoint;
        if *endpoint != former.metadata.user_endpoint || (has_changed && endpoint.is_some()) {
            self.endpoints_epoch = self.endpoints_epoch.wrapping_add(1);
        }
        let mut result = self.response(heartbeat, member, settings);
        // A client that missed a response sends everything again, but may keep its epoch.
        let is_behind = request.member_epoch != former.current.epoch || request.rebalance_timeout_ms != -1;
        if request.member_epoch == JOINS || has_changed || is_behind {
            let Assignment { active_tasks, standby_tasks, warmup_tasks } =
                tasks::assignment(&member.current.assigned);
            result.response.active_tasks = Some(active_tasks);
            result.response.standby_tasks = Some(standby_tasks);
            result.response.warmup_tasks = Some(warmup_tasks);
        }
        result
    }

    /// The id under which the group has known the member so far.
    fn admit(
        &self,
        request: &StreamsGroupHeartbeatRequest,
        owned: Option<&Tasks>,
        settings: &StreamsSettings,
    ) -> Outcome<StrBytes> {
        if request.member_epoch != JOINS {
            let current = &self.identify(request)?.current;
            // A lost response leaves the member one epoch behind, with no more than it had.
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
        let namesake = request.instance_id.as_ref().and_then(|instance_id| self.static_member(instance_id));
        let former_id = namesake.unwrap_or(&request.member_id);
        match self.members.get(former_id) {
            None if self.members.len() >= settings.group_size_max => {
                let message = format!(
                    "The streams group has reached its maximum of {} members.",
                    settings.group_size_max
                );
                Err(StreamsError::new(ResponseError::GroupMaxSizeReached, message))
            }
            Some(former) if namesake.is_some() && former.current.epoch != AWAY => Err(StreamsError::new(
                ResponseError::UnreleasedInstanceId,
                "A member still has this group.instance.id.",
            )),
            _ => Ok(former_id.clone()),
        }
    }

    fn identify(&self, request: &StreamsGroupHeartbeatRequest) -> Outcome<&Member> {
        if let Some(instance_id) = &request.instance_id
            && *self.static_member(instance_id).ok_or_else(StreamsError::unknown_member)? != request.member_id
        {
            return Err(StreamsError::new(
                ResponseError::FencedInstanceId,
                "Another member has this group.instance.id.",
            ));
        }
        self.members.get(&request.member_id).ok_or_else(StreamsError::unknown_member)
    }

    fn leave(&mut self, request: &StreamsGroupHeartbeatRequest) -> Outcome<HeartbeatResult> {
        self.identify(request)?;
        if request.shutdown_application {
            self.shutdown_by.get_or_insert_with(|| owned_text(&request.member_id));
        }
        match self.members.get_mut(&request.member_id) {
            // Its tasks wait for it until its session ends.
            Some(Member { current, .. }) if request.member_epoch == AWAY => {
                (current.epoch, current.state, current.revoking) = (AWAY, MemberState::Stable, Tasks::new());
                let active = current.assigned.iter().filter(|(role, _)| *role == Role::Active);
                current.assignment_epochs = active.map(|(_, task)| (task.clone(), 0)).collect();
            }
            _ => self.remove(&request.member_id),
        }
        let (member_id, member_epoch) = (request.member_id.clone(), request.member_epoch);
        let response = StreamsGroupHeartbeatResponse { member_id, member_epoch, ..Default::default() };
        Ok(HeartbeatResult { response, missing_topics: Vec::new() })
    }

    /// The group's topology, which the first member brings, as it fits the topics now.
    fn configure(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        topics: &dyn Topics,
    ) -> Outcome<(Arc<GroupTopology>, Arc<ConfiguredTopology>)> {
        let topology = match (self.topology.clone(), request.topology.clone().map(GroupTopology::new)) {
            (Some(known), Some(given)) if given.epoch() >= known.epoch() && given != *known => {
                return Err(StreamsError::invalid_request("Topology updates are not supported yet."));
            }
            (Some(known), _) => known,
            (None, Some(given)) => Arc::new(given),
            (None, None) => return Err(StreamsError::unknown_member()),
        };
        // The version is read first, so that a concurrent change is noticed at the next heartbeat.
        let version = topics.version();
        let cached = self.configured.as_ref().filter(|(at, _)| *at == version && self.topology.is_some());
        let configured = match cached {
            Some((_, configured)) => Arc::clone(configured),
            None => Arc::new(ConfiguredTopology::new(&topology, topics)?),
        };
        self.configured = Some((version, Arc::clone(&configured)));
        Ok((topology, configured))
    }

    /// Computes a new target assignment if one is needed and not delayed.
    pub(super) fn assign(&mut self, settings: &StreamsSettings, now: Millis) {
        self.delayed_until.take_if(|until| *until <= now);
        let is_due =
            self.delayed_until.is_none() && may_assign(self.target_at, settings.assignment_interval_ms, now);
        let Some((_, configured)) =
            self.configured.as_ref().filter(|_| is_due && self.epoch > self.target_epoch)
        else {
            return;
        };
        let none = Tasks::new();
        let members = self.members.iter().map(|(id, member)| MemberSpec {
            process_id: &member.metadata.process_id,
            previous: self.target.get(id).unwrap_or(&none),
            offsets: &member.offsets,
        });
        let assigned = assignor::assign(
            &configured.subtopologies,
            &members.collect::<Vec<_>>(),
            settings.standby_replicas,
        );
        self.target = self.members.keys().cloned().zip(assigned).collect();
        (self.target_epoch, self.target_at) = (self.epoch, now);
    }
}

impl AssignmentInputs {
    pub(super) fn new(
        topology: &GroupTopology,
        configured: &ConfiguredTopology,
        settings: &StreamsSettings,
    ) -> Self {
        let config = |key: &'static str, value: String| KeyValue { key: key.into(), value: value.into() };
        let mut configs = vec![config("num.standby.replicas", settings.standby_replicas.to_string())];
        if !settings.rack_aware_tags.is_empty() {
            configs.push(config("rack.aware.assignment.tags", settings.rack_aware_tags.join(",")));
        }
        let validated_topology_epoch = configured.is_ready().then_some(topology.epoch());
        Self { topics_hash: configured.topics_hash, validated_topology_epoch, configs }
    }
}

impl Member {
    /// The member with what the heartbeat changes.
    fn updated(&self, Heartbeat { request, client, .. }: &Heartbeat, is_replaced: bool) -> Self {
        let mut member = self.clone();
        let metadata = &mut member.metadata;
        (metadata.client_id, metadata.client_host) = (owned_text(&client.id), owned_text(&client.host));
        metadata.instance_id = request.instance_id.clone().or(metadata.instance_id.take());
        metadata.rack_id = request.rack_id.clone().or(metadata.rack_id.take());
        metadata.process_id = request.process_id.as_ref().unwrap_or(&metadata.process_id).clone();
        metadata.topology_epoch =
            request.topology.as_ref().map_or(metadata.topology_epoch, |given| given.epoch);
        if request.rebalance_timeout_ms != -1 {
            metadata.rebalance_timeout_ms = request.rebalance_timeout_ms;
        }
        if request.member_epoch == JOINS || request.user_endpoint.is_some() {
            metadata.user_endpoint.clone_from(&request.user_endpoint);
        }
        if let Some(tags) = &request.client_tags {
            metadata.client_tags.clone_from(tags);
            metadata.client_tags.sort_by(|one, other| one.key.cmp(&other.key));
        }
        if is_replaced || member.current.epoch == AWAY {
            (member.current.epoch, member.current.previous_epoch) = (JOINS, JOINS);
        }
        member.offsets = request.task_offsets.as_deref().map_or(member.offsets, by_task);
        member.end_offsets = request.task_end_offsets.as_deref().map_or(member.end_offsets, by_task);
        member
    }
}

fn by_task(offsets: &[TaskOffset]) -> Arc<BTreeMap<TaskId, i64>> {
    Arc::new(
        offsets.iter().map(|task| ((task.subtopology_id.clone(), task.partition), task.offset)).collect(),
    )
}

/// A static member that restarts, perhaps on another host, causes no rebalance.
fn needs_assignment(former: &MemberMetadataValue, next: &MemberMetadataValue) -> bool {
    if former.instance_id.is_none() {
        return former != next;
    }
    (former.topology_epoch, &former.rack_id, &former.client_tags, &former.process_id)
        != (next.topology_epoch, &next.rack_id, &next.client_tags, &next.process_id)
}

fn check_owned(owned: Option<&Tasks>, configured: &ConfiguredTopology) -> Outcome<()> {
    let exists = |(id, partition): &TaskId| {
        configured.subtopologies.get(id).is_some_and(|sub| (0..sub.tasks).contains(partition))
    };
    match owned.into_iter().flatten().find(|(_, task)| configured.is_ready() && !exists(task)) {
        Some((_, (id, partition))) => Err(StreamsError::invalid_request(format!(
            "The topology has no task {partition} in subtopology {id}."
        ))),
        None => Ok(()),
    }
}
