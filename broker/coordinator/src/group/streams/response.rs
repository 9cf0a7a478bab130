//! Builds a streams heartbeat response: its statuses, its endpoints and its task assignment.

use wire::messages::streams::{
    Assignment, EndpointToPartitions, Status, StreamsGroupHeartbeatResponse, TopicPartitions,
};

use super::configure::ConfiguredTopology;
use super::state::{Member, StreamsState};
use super::status::{StreamsStatus, summarize};
use super::tasks::{self, Role, Tasks};
use super::{Heartbeat, HeartbeatResult, StreamsSettings};

/// The first version whose clients know [`StreamsStatus::MissingClientTags`].
const CLIENT_TAGS_VERSION: i16 = 1;

impl StreamsState {
    /// The response to a member, without its assignment.
    pub(super) fn response(
        &self,
        heartbeat: &Heartbeat,
        member: &Member,
        settings: &StreamsSettings,
    ) -> HeartbeatResult {
        let configured = self.configured.as_ref().map(|(_, configured)| &**configured);
        let mut status = self.status(member, configured);
        status.extend(missing_tags(member, settings).filter(|_| heartbeat.version >= CLIENT_TAGS_VERSION));
        let mut response = StreamsGroupHeartbeatResponse {
            member_id: heartbeat.request.member_id.clone(),
            member_epoch: member.current.epoch,
            heartbeat_interval_ms: settings.heartbeat_interval_ms,
            task_offset_interval_ms: settings.task_offset_interval_ms,
            acceptable_recovery_lag: settings.acceptable_recovery_lag,
            status: Some(status),
            endpoint_information_epoch: self.endpoints_epoch,
            ..StreamsGroupHeartbeatResponse::default()
        };
        if heartbeat.request.endpoint_information_epoch != self.endpoints_epoch {
            self.add_endpoints(&mut response);
        }
        HeartbeatResult {
            response,
            missing_topics: configured.map(|configured| configured.missing.clone()).unwrap_or_default(),
        }
    }

    fn status(&self, member: &Member, configured: Option<&ConfiguredTopology>) -> Vec<Status> {
        let mut status = Vec::new();
        let own = member.metadata.topology_epoch;
        let group = self.topology.as_ref().map(|topology| topology.epoch());
        if let Some(group) = group.filter(|group| own < *group) {
            let detail =
                format!("The member's topology epoch {own} is behind the group's topology epoch {group}.");
            status.push(StreamsStatus::StaleTopology.with(detail));
        }

        if self.delayed_until.is_some() {
            status.push(
                StreamsStatus::AssignmentDelayed
                    .with("The assignment waits for the initial rebalance delay."),
            );
        } else if self.epoch > self.target_epoch {
            status.push(
                StreamsStatus::AssignmentDelayed.with("The assignment waits for the assignment interval."),
            );
        }

        status.extend(configured.and_then(|configured| configured.status.clone()));
        if let Some(member_id) = &self.shutdown_by {
            let detail =
                format!("Member {:.255} has requested the shutdown of the application.", member_id.as_str());
            status.push(StreamsStatus::ShutdownApplication.with(detail));
        }
        status
    }

    /// Adds the partitions at each member's endpoint, for interactive queries.
    pub(super) fn add_endpoints(&self, response: &mut StreamsGroupHeartbeatResponse) {
        let Some((_, configured)) = &self.configured else { return };
        let endpoint = |member: &Member| {
            Some(EndpointToPartitions {
                user_endpoint: member.metadata.user_endpoint.clone()?,
                active_partitions: partitions(&member.current.assigned, &[Role::Active], configured),
                standby_partitions: partitions(
                    &member.current.assigned,
                    &[Role::Standby, Role::Warmup],
                    configured,
                ),
            })
        };
        response.partitions_by_user_endpoint =
            Some(self.members.with_endpoint().filter_map(endpoint).collect());
    }
}

pub(super) fn add_assignment(response: &mut StreamsGroupHeartbeatResponse, member: &Member) {
    let Assignment { active_tasks, standby_tasks, warmup_tasks } =
        tasks::assignment(&member.current.assigned);
    response.active_tasks = Some(active_tasks);
    response.standby_tasks = Some(standby_tasks);
    response.warmup_tasks = Some(warmup_tasks);
}

/// Returns the input partitions of the assigned tasks that have one of `roles`. Partitions that do not exist are
/// skipped, because an input topic can have fewer partitions than its subtopology has tasks.
fn partitions(assigned: &Tasks, roles: &[Role], configured: &ConfiguredTopology) -> Vec<TopicPartitions> {
    let mut topics = Vec::new();
    for mut ids in tasks::list(assigned, roles) {
        ids.partitions.sort_unstable();
        for topic in configured.subtopologies.get(&ids.subtopology_id).into_iter().flat_map(|sub| &sub.inputs)
        {
            let count = configured.counts.get(topic).copied().unwrap_or(0);
            let partitions: Vec<_> =
                ids.partitions.iter().copied().take_while(|partition| *partition < count).collect();
            if !partitions.is_empty() {
                topics.push(TopicPartitions { topic: topic.clone(), partitions });
            }
        }
    }
    topics
}

fn missing_tags(member: &Member, settings: &StreamsSettings) -> Option<Status> {
    let has = |key: &str| member.metadata.client_tags.iter().any(|tag| *tag.key == *key);
    let missing: Vec<_> = settings.rack_aware_tags.iter().filter(|key| !has(key)).collect();
    let detail =
        || format!("The group needs these client tags, set as client.tag.<key>: {}.", summarize(&missing));
    (!missing.is_empty()).then(|| StreamsStatus::MissingClientTags.with(detail()))
}
