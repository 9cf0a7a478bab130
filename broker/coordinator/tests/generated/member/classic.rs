//! JoinGroup, SyncGroup and Heartbeat of a consumer that revokes everything before it joins.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use coordinator::group::{Client, Groups, Join, Topics};
use coordinator::journal::Reply;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};

use super::{Pending, Process, REBALANCE_MS, SESSION_MS, check_code};
use crate::generated::plan::TopicSet;
use crate::generated::topics::{self, NAMES};
use crate::protocols::harness::GROUP;

/// The member's next request.
#[derive(Debug, Default)]
pub(super) enum State {
    #[default]
    Join,
    Sync(Box<JoinGroupResponse>),
    /// The member sends heartbeats, and rejoins once the topic metadata is no longer at this version.
    Heartbeat(i64),
}

/// A subscription that can declare one version (`claimed`) while encoding the fields of another (`actual`), as some
/// real clients do.
pub(super) struct Subscription {
    pub(super) topics: TopicSet,
    pub(super) claimed: i16,
    pub(super) actual: i16,
}

impl Process {
    pub(super) fn step_classic(
        &mut self,
        subscription: Subscription,
        client: Client,
        groups: &mut Groups,
        cluster: &dyn Topics,
    ) {
        match std::mem::take(&mut self.classic) {
            State::Sync(joined) => self.sync(&joined, groups, cluster),
            State::Heartbeat(version)
                if self.is_known
                    && version == cluster.version()
                    && self.sent_topics == subscription.topics
                    && groups.heartbeat(&self.heartbeat(), self.sent_at).is_ok() =>
            {
                self.confirmed_at = Some(self.sent_at);
                self.classic = State::Heartbeat(version);
            }
            State::Heartbeat(_) | State::Join => self.join(&subscription, client, groups),
        }
    }

    fn heartbeat(&self) -> HeartbeatRequest {
        HeartbeatRequest::default()
            .with_group_id(StrBytes::from(GROUP).into())
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance_id.clone())
            .with_generation_id(self.epoch)
    }

    fn join(&mut self, subscription: &Subscription, client: Client, groups: &mut Groups) {
        self.owned.clear();
        self.confirmed_at = None;
        self.sent_topics = subscription.topics;
        let names = topics::names(subscription.topics).map(StrBytes::from).collect();
        let fields = ConsumerProtocolSubscription::default().with_topics(names);
        let metadata = encode(&fields, subscription.claimed, subscription.actual);
        let protocol = JoinGroupRequestProtocol::default().with_name("range".into()).with_metadata(metadata);
        let request = JoinGroupRequest::default()
            .with_group_id(StrBytes::from(GROUP).into())
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance_id.clone())
            .with_session_timeout_ms(SESSION_MS)
            .with_rebalance_timeout_ms(REBALANCE_MS)
            .with_protocol_type("consumer".into())
            .with_protocols(vec![protocol]);

        let (reply, response) = Reply::channel();
        groups.join(
            Join { request, client, takes_id_first: true, can_skip_assignment: true },
            reply,
            self.sent_at,
        );
        self.pending = Some(Pending::Join(response));
    }

    pub(super) fn joined(&mut self, response: JoinGroupResponse) -> Result<(), ResponseError> {
        let outcome = check_code(response.error_code);
        if matches!(outcome, Ok(()) | Err(ResponseError::MemberIdRequired)) {
            self.id = response.member_id.clone();
        }
        outcome?;
        self.epoch = response.generation_id;
        self.classic = State::Sync(Box::new(response));
        Ok(())
    }

    fn sync(&mut self, joined: &JoinGroupResponse, groups: &mut Groups, cluster: &dyn Topics) {
        let request = SyncGroupRequest::default()
            .with_group_id(StrBytes::from(GROUP).into())
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance_id.clone())
            .with_generation_id(self.epoch)
            .with_assignments(assign(&joined.members, cluster));
        // The group's assignment may be based on old topic metadata in two cases: a restarted static leader was told
        // to skip assignment, or the leader is resending SyncGroup and the coordinator keeps its first assignment. In
        // both, record the metadata version as -1, which never matches, so that the leader rejoins.
        let is_repeated = self.synced_generation.replace(self.epoch) == Some(self.epoch);
        let is_unsure = joined.skip_assignment || (is_repeated && joined.leader == self.id);
        self.classic = State::Heartbeat(if is_unsure { -1 } else { cluster.version() });

        let (reply, response) = Reply::channel();
        groups.sync(request, reply, self.sent_at);
        self.pending = Some(Pending::Sync(response));
    }

    pub(super) fn synced(
        &mut self,
        response: SyncGroupResponse,
        cluster: &dyn Topics,
    ) -> Result<(), ResponseError> {
        check_code(response.error_code)?;
        self.confirmed_at = Some(self.sent_at);
        if !response.assignment.is_empty() {
            let assigned = decode::<ConsumerProtocolAssignment>(response.assignment).assigned_partitions;
            self.owned =
                assigned.iter().flat_map(|it| topics::resolve(&it.topic, &it.partitions, cluster)).collect();
        }
        Ok(())
    }

    /// Sends LeaveGroup, unless the member is static.
    pub(super) fn leave_classic(&self, groups: &mut Groups) {
        if self.instance_id.is_none() {
            let member = MemberIdentity::default().with_member_id(self.id.clone());
            let _unknown = groups.leave(&GROUP.into(), &member, self.sent_at);
        }
    }
}

/// Assigns each topic's partitions to its subscribers in turn.
fn assign(members: &[JoinGroupResponseMember], cluster: &dyn Topics) -> Vec<SyncGroupRequestAssignment> {
    let subscriptions: Vec<ConsumerProtocolSubscription> =
        members.iter().map(|member| decode(member.metadata.clone())).collect();
    let mut assignments = vec![ConsumerProtocolAssignment::default(); members.len()];
    for name in NAMES.map(StrBytes::from) {
        let subscribers = (0..members.len()).filter(|at| subscriptions[*at].topics.contains(&name));
        let count = cluster.by_name(&name).map_or(0, |topic| topic.partitions);
        for (index, at) in (0..count).zip(subscribers.cycle()) {
            let partition =
                TopicPartition::default().with_topic(name.clone().into()).with_partitions(vec![index]);
            assignments[at].assigned_partitions.push(partition);
        }
    }
    let for_member = |(member, assignment): (&JoinGroupResponseMember, _)| {
        SyncGroupRequestAssignment::default()
            .with_member_id(member.member_id.clone())
            .with_assignment(encode(assignment, 0, 0))
    };
    members.iter().zip(&assignments).map(for_member).collect()
}

fn encode(fields: &impl Encodable, claimed: i16, actual: i16) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(claimed);
    fields.encode(&mut bytes, actual).expect("fields of every version");
    bytes.freeze()
}

/// Decodes a subscription or assignment as version 0, ignoring its declared version. This works because later
/// versions only append fields.
fn decode<T: Decodable>(mut bytes: Bytes) -> T {
    bytes.advance(2);
    T::decode(&mut bytes, 0).expect("the consumer protocol")
}
