//! The group protocols that consist of one heartbeat: consumer, share and streams.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupHeartbeatRequest, ShareGroupHeartbeatRequest, TopicName,
};
use wire::ids::TopicId;
use wire::messages::streams::{StreamsGroupHeartbeatRequest, Subtopology, TaskIds, Topology};

use super::Member;
use crate::clients::session::{Session, text};
use crate::plan::NodeId;

/// What a heartbeat's response says.
struct Beat {
    error_code: i16,
    epoch: i32,
    interval_ms: i32,
    partitions: Option<Vec<i32>>,
}

/// Applies a response, and returns the time until the next heartbeat.
fn apply(session: &Session, api: ApiKey, member: &mut Member, beat: Beat) -> Option<u64> {
    if matches!(
        ResponseError::try_from_code(beat.error_code),
        Some(
            ResponseError::UnknownMemberId
                | ResponseError::FencedMemberEpoch
                | ResponseError::FencedInstanceId
                | ResponseError::GroupIdNotFound
        )
    ) {
        member.reset();
    }
    if !session.is_ok(api, beat.error_code) {
        return None;
    }
    member.epoch = beat.epoch;
    match beat.partitions {
        Some(partitions) if partitions != member.partitions => {
            member.partitions = partitions;
            Some(1)
        }
        _ => Some(beat.interval_ms.max(100) as u64),
    }
}

pub(super) async fn of_consumer(
    session: &mut Session,
    node: NodeId,
    member: &mut Member,
    leaves: bool,
) -> Option<u64> {
    let topic = session.client.topic;
    let mut owned = Vec::new();
    if !member.partitions.is_empty() {
        let topic_id = session.assignment((topic, 0)).await?.topic_id;
        owned.push(
            TopicPartitions::default().with_topic_id(topic_id).with_partitions(member.partitions.clone()),
        );
    }
    let unknown =
        (0..member.unknown_topics).map(|number| TopicName(text(&format!("unknown-topic-{number:040}"))));
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(member.group_id())
        .with_member_id(member.id.clone())
        .with_member_epoch(if leaves { -1 } else { member.epoch })
        .with_instance_id(member.instance_id.clone())
        .with_rebalance_timeout_ms(member.rebalance_timeout_ms)
        .with_subscribed_topic_names(
            (member.epoch == 0 || member.has_failed)
                .then(|| unknown.chain([session.topic_name(topic)]).collect()),
        )
        .with_topic_partitions(Some(owned));
    let response = session.call(node, request, 1..=1, 0).await?;
    let partitions = response
        .assignment
        .map(|it| it.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect());
    let beat = Beat {
        error_code: response.error_code,
        epoch: response.member_epoch,
        interval_ms: response.heartbeat_interval_ms,
        partitions,
    };
    apply(session, ApiKey::ConsumerGroupHeartbeat, member, beat)
}

pub(super) async fn of_share(
    session: &mut Session,
    node: NodeId,
    member: &mut Member,
    leaves: bool,
) -> Option<u64> {
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(member.group_id())
        .with_member_id(member.id.clone())
        .with_member_epoch(if leaves { -1 } else { member.epoch })
        .with_subscribed_topic_names(Some(vec![session.topic_name(session.client.topic)]));
    let response = session.call(node, request, 1..=1, 0).await?;
    if let Some(assignment) = &response.assignment {
        member.topic_id = assignment.topic_partitions.first().map(|topic| TopicId(topic.topic_id));
    }
    let partitions = response
        .assignment
        .map(|it| it.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect());
    let beat = Beat {
        error_code: response.error_code,
        epoch: response.member_epoch,
        interval_ms: response.heartbeat_interval_ms,
        partitions,
    };
    apply(session, ApiKey::ShareGroupHeartbeat, member, beat)
}

pub(super) async fn of_streams(
    session: &mut Session,
    node: NodeId,
    member: &mut Member,
    leaves: bool,
) -> Option<u64> {
    let source_topics = vec![session.topic_name(session.client.topic).0];
    let subtopology = Subtopology { subtopology_id: text("0"), source_topics, ..Subtopology::default() };
    let tasks = TaskIds { subtopology_id: text("0"), partitions: member.partitions.clone() };
    let request = StreamsGroupHeartbeatRequest {
        group_id: text(&member.group),
        member_id: member.id.clone(),
        member_epoch: if leaves { -1 } else { member.epoch },
        rebalance_timeout_ms: member.rebalance_timeout_ms.max(1),
        topology: (member.epoch == 0).then(|| Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(if member.partitions.is_empty() { Vec::new() } else { vec![tasks] }),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(member.id.clone()),
        ..StreamsGroupHeartbeatRequest::default()
    };
    let response = session.call(node, request, 0..=1, 0).await?;
    let partitions =
        response.active_tasks.map(|tasks| tasks.into_iter().flat_map(|tasks| tasks.partitions).collect());
    let beat = Beat {
        error_code: response.error_code,
        epoch: response.member_epoch,
        interval_ms: response.heartbeat_interval_ms,
        partitions,
    };
    // kafka-protocol has no key for this API.
    apply(session, ApiKey::Heartbeat, member, beat)
}
