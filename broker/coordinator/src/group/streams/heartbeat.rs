//! Applies a StreamsGroupHeartbeat to the group's state.

use std::sync::Arc;

use wire::messages::streams::{KeyValue, StreamsGroupHeartbeatRequest};

use super::assignor::{self, MemberSpec};
use super::configure::ConfiguredTopology;
use super::member::needs_assignment;
use super::response::add_assignment;
use super::state::{AssignmentInputs, JOIN_EPOCH, LEAVE_EPOCH, Member, STATIC_LEAVE_EPOCH, StreamsState};
use super::status::{Outcome, StreamsError};
use super::tasks::{self, TaskId, Tasks};
use super::topology::GroupTopology;
use super::{Heartbeat, HeartbeatResult, StreamsSettings};
use crate::group::settings::may_assign;
use crate::group::{Context, FIRST_EPOCH, Topics};
use crate::journal::owned_text;

impl StreamsState {
    /// Applies a heartbeat. The state is unchanged on error.
    pub(super) fn apply(
        &mut self,
        heartbeat: &Heartbeat,
        settings: &StreamsSettings,
        context: &Context<'_>,
    ) -> Outcome<HeartbeatResult> {
        let request = &heartbeat.request;
        if matches!(request.member_epoch, LEAVE_EPOCH | STATIC_LEAVE_EPOCH) {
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
        let former = self.members.get(&former_id).cloned().unwrap_or_default();
        let member = former.updated(heartbeat, former_id != member_id);
        let inputs = AssignmentInputs::new(&topology, &configured, settings);
        if inputs != self.inputs || needs_assignment(&former.metadata, &member.metadata) {
            self.epoch += 1;
        }
        (self.inputs, self.topology) = (inputs, Some(topology));
        if former_id != member_id {
            self.members.remove(&former_id);
            if let Some(target) = self.target.remove(&former_id) {
                self.target.insert(member_id.clone(), target);
            }
        }
        self.members.insert(member_id.clone(), member);

        self.assign(settings, context);
        self.reconcile(&member_id, owned.as_ref());
        if request.shutdown_application {
            self.shutdown_by.get_or_insert_with(|| member_id.clone());
        }
        Ok(self.report_change(heartbeat, &former, settings))
    }

    /// The heartbeat response for a member whose previous state was `former`.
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
        // Resend the assignment if the client may have missed a response: its epoch is stale, or it sent a full
        // heartbeat, which includes the rebalance timeout.
        let is_behind = request.member_epoch != former.current.epoch || request.rebalance_timeout_ms != -1;
        if request.member_epoch == JOIN_EPOCH || has_changed || is_behind {
            add_assignment(&mut result.response, member);
        }
        result
    }

    /// Resolves the group's topology against the current topics. The first member supplies the topology.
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
        // Read the metadata version before looking up the topics. If the topics change in between, the result is
        // cached under the older version, and the next heartbeat recomputes it.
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
    pub(super) fn assign(&mut self, settings: &StreamsSettings, context: &Context<'_>) {
        self.delayed_until.take_if(|until| *until <= context.now);
        let is_due = self.delayed_until.is_none()
            && may_assign(self.target_at, settings.assignment_interval_ms, context.wall);
        let Some((_, configured)) =
            self.configured.as_ref().filter(|_| is_due && self.epoch > self.target_epoch)
        else {
            return;
        };
        debug_assert_eq!(*self.members.index(), self.members.rebuilt_index());

        let none = Tasks::new();
        let members = self.members.iter().map(|(id, member)| MemberSpec {
            process_id: &member.metadata.process_id,
            previous: self.target.get(id).map_or(&none, Arc::as_ref),
            offsets: &member.offsets,
        });
        let assigned = assignor::assign(
            &configured.subtopologies,
            &members.collect::<Vec<_>>(),
            settings.standby_replicas,
        );
        self.target = self.members.ids().cloned().zip(assigned.into_iter().map(Arc::new)).collect();
        (self.target_epoch, self.target_at) = (self.epoch, context.wall);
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
