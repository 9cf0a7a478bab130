//! The classic group protocol, with the consumer's subscriptions and assignments.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ApiKey, ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::{Decodable as _, Encodable, StrBytes};

use super::Member;
use crate::clients::session::{Session, text};
use crate::plan::NodeId;

const SESSION_MS: i32 = 45_000;
const HEARTBEAT_MS: u64 = 3000;
/// A join waits for the slowest member of the group.
const JOIN_MS_MAX: u64 = 300_000;

/// Joins, sends a heartbeat or leaves, and returns the time until the next step.
pub(super) async fn step(
    session: &mut Session,
    node: NodeId,
    member: &mut Member,
    leaves: bool,
) -> Option<u64> {
    if leaves {
        let identity = MemberIdentity::default()
            .with_member_id(std::mem::take(&mut member.id))
            .with_group_instance_id(member.instance_id.clone());
        let request =
            LeaveGroupRequest::default().with_group_id(member.group_id()).with_members(vec![identity]);
        session.call(node, request, 3..=5, 0).await?;
    } else if member.epoch == 0 {
        join(session, node, member).await?;
    } else {
        let request = HeartbeatRequest::default()
            .with_group_id(member.group_id())
            .with_generation_id(member.epoch)
            .with_member_id(member.id.clone())
            .with_group_instance_id(member.instance_id.clone());
        let code = session.call(node, request, 3..=4, 0).await?.error_code;
        check(session, ApiKey::Heartbeat, code, member)?;
    }
    Some(HEARTBEAT_MS)
}

fn check(session: &Session, api: ApiKey, code: i16, member: &mut Member) -> Option<()> {
    match ResponseError::try_from_code(code) {
        Some(ResponseError::UnknownMemberId | ResponseError::FencedInstanceId) => {
            member.id = StrBytes::default();
            member.reset();
        }
        Some(ResponseError::RebalanceInProgress | ResponseError::IllegalGeneration) => member.reset(),
        _ => {}
    }
    if session.is_ok(api, code) { Some(()) } else { None }
}

fn versioned(message: &impl Encodable) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(1);
    message.encode(&mut bytes, 1).expect("version 1 has these fields");
    bytes.freeze()
}

async fn join(session: &mut Session, node: NodeId, member: &mut Member) -> Option<()> {
    let subscription =
        ConsumerProtocolSubscription::default().with_topics(vec![session.topic_name(session.client.topic).0]);
    let protocol =
        JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(versioned(&subscription));
    let request = JoinGroupRequest::default()
        .with_group_id(member.group_id())
        .with_session_timeout_ms(SESSION_MS)
        .with_rebalance_timeout_ms(member.rebalance_timeout_ms)
        .with_member_id(member.id.clone())
        .with_group_instance_id(member.instance_id.clone())
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    let joined = session.call(node, request, 5..=9, JOIN_MS_MAX).await?;
    if joined.error_code == 0 || joined.error_code == ResponseError::MemberIdRequired.code() {
        member.id = joined.member_id.clone();
    }
    check(session, ApiKey::JoinGroup, joined.error_code, member)?;

    let request = SyncGroupRequest::default()
        .with_group_id(member.group_id())
        .with_generation_id(joined.generation_id)
        .with_member_id(member.id.clone())
        .with_group_instance_id(member.instance_id.clone())
        .with_protocol_type(Some(text("consumer")))
        .with_protocol_name(joined.protocol_name.clone())
        .with_assignments(assign(session, &joined));
    let mut synced = session.call(node, request, 3..=5, JOIN_MS_MAX).await?;
    check(session, ApiKey::SyncGroup, synced.error_code, member)?;
    member.epoch = joined.generation_id;
    if let Ok(version) = synced.assignment.try_get_i16() {
        let assignment = ConsumerProtocolAssignment::decode(&mut synced.assignment, version)
            .expect("an assignment is well-formed");
        member.partitions =
            assignment.assigned_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
    }
    Some(())
}

/// Deals the partitions out to the members, which only the leader is told.
fn assign(session: &Session, joined: &JoinGroupResponse) -> Vec<SyncGroupRequestAssignment> {
    let topic = session.client.topic;
    let assignment = |(index, member): (
        usize,
        &kafka_protocol::messages::join_group_response::JoinGroupResponseMember,
    )| {
        let partitions =
            (index as i32..session.partitions(topic) as i32).step_by(joined.members.len()).collect();
        let assigned =
            TopicPartition::default().with_topic(session.topic_name(topic)).with_partitions(partitions);
        SyncGroupRequestAssignment::default().with_member_id(member.member_id.clone()).with_assignment(
            versioned(&ConsumerProtocolAssignment::default().with_assigned_partitions(vec![assigned])),
        )
    };
    joined.members.iter().enumerate().map(assignment).collect()
}
