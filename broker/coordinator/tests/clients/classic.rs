//! A simulated classic consumer with eager rebalancing: it revokes all its partitions before it rejoins.

use std::collections::BTreeMap;

use bytes::{BufMut as _, Bytes, BytesMut};
use coordinator::group::{Client, Groups, Join, Topics};
use coordinator::journal::{Millis, Reply};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::{Decodable as _, Encodable as _, StrBytes};
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;

use super::{GROUP, Identity, Partitions, TOPICS};

const SESSION_MS: i32 = 10_000;
const REBALANCE_MS: i32 = 30_000;

/// A consumer's next action.
#[derive(Debug, Default)]
enum Phase {
    #[default]
    Stopped,
    Join,
    Joining(Receiver<JoinGroupResponse>),
    Syncing(Receiver<SyncGroupResponse>),
    Reads(Partitions),
}

#[derive(Debug, Default)]
pub(crate) struct Consumer {
    instance_id: Option<StrBytes>,
    member_id: StrBytes,
    generation: i32,
    phase: Phase,
    confirmed_at: Millis,
    /// The topic metadata version at which this consumer, as group leader, last assigned partitions. It rejoins
    /// when the version changes.
    assigned: Option<i64>,
}

impl Consumer {
    pub(crate) fn new(instance_id: Option<StrBytes>) -> Self {
        Self { instance_id, ..Self::default() }
    }

    fn is_in_session(&self, now: Millis) -> bool {
        now - self.confirmed_at < SESSION_MS.into()
    }
}

impl super::Consumer for Consumer {
    fn start(&mut self, _now: Millis) {
        if !self.is_running() {
            self.phase = Phase::Join;
        }
    }

    fn crash(&mut self) {
        *self = Self::new(self.instance_id.take());
    }

    fn reconnect(&mut self) {
        if matches!(self.phase, Phase::Joining(_) | Phase::Syncing(_)) {
            self.phase = Phase::Join;
        }
    }

    fn leave(&mut self, groups: &mut Groups, now: Millis) {
        if matches!(self.phase, Phase::Reads(_)) {
            let member = MemberIdentity::default().with_member_id(self.member_id.clone());
            let _unknown = groups.leave(&GROUP.into(), &member, now);
            self.crash();
        }
    }

    fn is_running(&self) -> bool {
        !matches!(self.phase, Phase::Stopped)
    }

    fn reads(&self, now: Millis) -> Option<&Partitions> {
        match &self.phase {
            Phase::Reads(partitions) if self.is_in_session(now) => Some(partitions),
            _ => None,
        }
    }

    fn identity(&self) -> Identity {
        let (member_id, instance_id) = (self.member_id.clone(), self.instance_id.clone());
        Identity { member_id, instance_id, generation: self.generation }
    }

    fn step(&mut self, groups: &mut Groups, topics: &dyn Topics, now: Millis) {
        self.phase = match std::mem::take(&mut self.phase) {
            Phase::Stopped => Phase::Stopped,
            Phase::Join => self.join(groups, now),
            Phase::Joining(mut response) => match response.try_recv() {
                Ok(response) => self.joined(response, groups, topics, now),
                Err(TryRecvError::Empty) => Phase::Joining(response),
                Err(TryRecvError::Closed) => panic!("the coordinator has forgotten a member that waits"),
            },
            Phase::Syncing(mut response) => match response.try_recv() {
                Ok(response) if response.error_code == 0 => {
                    Phase::Reads(read_assignment(response.assignment, topics))
                }
                Ok(response) => self.after(response.error_code),
                Err(TryRecvError::Empty) => Phase::Syncing(response),
                Err(TryRecvError::Closed) => panic!("the coordinator has forgotten a member that waits"),
            },
            Phase::Reads(_) if !self.is_in_session(now) => Phase::Join,
            Phase::Reads(_) if self.assigned.is_some_and(|version| version != topics.version()) => {
                Phase::Join
            }
            Phase::Reads(partitions) => match groups.heartbeat(&self.heartbeat(), now) {
                Ok(()) => {
                    self.confirmed_at = now;
                    Phase::Reads(partitions)
                }
                Err(error) => self.after(error.code()),
            },
        };
    }
}

impl Consumer {
    fn join(&self, groups: &mut Groups, now: Millis) -> Phase {
        let (reply, response) = Reply::channel();
        let protocol =
            JoinGroupRequestProtocol::default().with_name("range".into()).with_metadata(subscription());
        let request = JoinGroupRequest::default()
            .with_group_id(StrBytes::from(GROUP).into())
            .with_member_id(self.member_id.clone())
            .with_group_instance_id(self.instance_id.clone())
            .with_session_timeout_ms(SESSION_MS)
            .with_rebalance_timeout_ms(REBALANCE_MS)
            .with_protocol_type("consumer".into())
            .with_protocols(vec![protocol]);
        let client = Client { id: "test".into(), host: "/127.0.0.1".into() };
        groups.join(Join { request, client, takes_id_first: true, can_skip_assignment: true }, reply, now);
        Phase::Joining(response)
    }

    fn joined(
        &mut self,
        response: JoinGroupResponse,
        groups: &mut Groups,
        topics: &dyn Topics,
        now: Millis,
    ) -> Phase {
        if response.error_code != 0 {
            if response.error_code == ResponseError::MemberIdRequired.code() {
                self.member_id = response.member_id;
            }
            return self.after(response.error_code);
        }
        self.member_id = response.member_id;
        self.generation = response.generation_id;
        let leads = response.leader == self.member_id && !response.skip_assignment;
        // A restarted static leader is told to skip assignment, but topics may have gained partitions while it was
        // down. Record the metadata version as -1, which never matches the current one, so that the leader rejoins
        // and assigns them.
        let version = if response.skip_assignment { -1 } else { topics.version() };
        self.assigned = (response.leader == self.member_id).then_some(version);
        let readers: Vec<_> =
            response.members.into_iter().filter(|_| leads).map(|member| member.member_id).collect();
        let (reply, response) = Reply::channel();
        let request = SyncGroupRequest::default()
            .with_group_id(StrBytes::from(GROUP).into())
            .with_member_id(self.member_id.clone())
            .with_group_instance_id(self.instance_id.clone())
            .with_generation_id(self.generation)
            .with_assignments(assign(&readers, topics));
        // Measure the session timeout from when the request is sent, because the response may be delayed.
        self.confirmed_at = now;
        groups.sync(request, reply, now);
        Phase::Syncing(response)
    }

    fn after(&mut self, error_code: i16) -> Phase {
        let lost =
            [ResponseError::UnknownMemberId, ResponseError::FencedInstanceId].map(|error| error.code());
        if lost.contains(&error_code) {
            self.member_id = StrBytes::default();
        }
        Phase::Join
    }

    fn heartbeat(&self) -> HeartbeatRequest {
        HeartbeatRequest::default()
            .with_group_id(StrBytes::from(GROUP).into())
            .with_member_id(self.member_id.clone())
            .with_group_instance_id(self.instance_id.clone())
            .with_generation_id(self.generation)
    }
}

fn subscription() -> Bytes {
    let topics = TOPICS.map(StrBytes::from).into();
    let mut bytes = BytesMut::new();
    bytes.put_i16(1);
    ConsumerProtocolSubscription::default()
        .with_topics(topics)
        .encode(&mut bytes, 1)
        .expect("a subscription");
    bytes.freeze()
}

/// Assigns the partitions round-robin.
fn assign(readers: &[StrBytes], topics: &dyn Topics) -> Vec<SyncGroupRequestAssignment> {
    let partitions = TOPICS.iter().flat_map(|name| {
        let count = topics.by_name(name).expect("a topic").partitions;
        (0..count).map(move |partition| (*name, partition))
    });
    let partitions: Vec<_> = partitions.collect();
    let assignment = |(at, member_id): (usize, &StrBytes)| {
        let mut share = BTreeMap::<&'static str, Vec<i32>>::new();
        for (name, partition) in partitions.iter().skip(at).step_by(readers.len()) {
            share.entry(name).or_default().push(*partition);
        }
        let topic = |(name, partitions)| {
            TopicPartition::default()
                .with_topic(StrBytes::from_static_str(name).into())
                .with_partitions(partitions)
        };
        let assignment = ConsumerProtocolAssignment::default()
            .with_assigned_partitions(share.into_iter().map(topic).collect());
        let mut bytes = BytesMut::new();
        bytes.put_i16(1);
        assignment.encode(&mut bytes, 1).expect("an assignment");
        SyncGroupRequestAssignment::default()
            .with_member_id(member_id.clone())
            .with_assignment(bytes.freeze())
    };
    readers.iter().enumerate().map(assignment).collect()
}

fn read_assignment(mut bytes: Bytes, topics: &dyn Topics) -> Partitions {
    let version = bytes::Buf::get_i16(&mut bytes);
    let assignment = ConsumerProtocolAssignment::decode(&mut bytes, version).expect("an assignment");
    let of_topic = |topic: &TopicPartition| {
        let id = topics.by_name(&topic.topic).expect("a topic").id.0;
        topic.partitions.iter().map(|partition| (id, *partition)).collect::<Vec<_>>()
    };
    assignment.assigned_partitions.iter().flat_map(of_topic).collect()
}
