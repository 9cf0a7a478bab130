//! A simulated KIP-848 consumer. It stops consuming revoked partitions before it acknowledges the revocation, and
//! takes new partitions only afterwards.

use std::collections::BTreeMap;

use coordinator::group::{Client, ConsumerHeartbeat, Groups, Topics};
use coordinator::journal::{Millis, Reply};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::consumer_group_heartbeat_response::TopicPartitions as AssignedTopic;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;
use uuid::Uuid;

use super::{GROUP, Identity, Partitions, TOPICS};

const SESSION_MS: Millis = 45_000;

#[derive(Debug, Default)]
pub(crate) struct Consumer {
    name: &'static str,
    incarnations: usize,
    running: bool,
    instance_id: Option<StrBytes>,
    pattern: Option<StrBytes>,
    member_epoch: i32,
    owned: Partitions,
    assigned: Option<Partitions>,
    /// The send times of the last request and of the last successful one.
    sent_at: Millis,
    confirmed_at: Millis,
    response: Option<Receiver<ConsumerGroupHeartbeatResponse>>,
    /// Whether the next heartbeat is a full request, as after a lost response.
    complete: bool,
}

impl Consumer {
    pub(crate) fn new(
        name: &'static str,
        instance_id: Option<&'static str>,
        pattern: Option<&'static str>,
    ) -> Self {
        let (instance_id, pattern) = (instance_id.map(Into::into), pattern.map(Into::into));
        Self { name, instance_id, pattern, ..Self::default() }
    }

    fn is_in_session(&self, now: Millis) -> bool {
        now - self.confirmed_at < SESSION_MS
    }

    fn member_id(&self) -> StrBytes {
        format!("{}-{}", self.name, self.incarnations).into()
    }

    fn handle_response(&mut self, response: &ConsumerGroupHeartbeatResponse) {
        let fenced =
            [ResponseError::UnknownMemberId, ResponseError::FencedMemberEpoch].map(|error| error.code());
        if response.error_code == ResponseError::UnreleasedInstanceId.code() {
            self.member_epoch = 0;
        } else if fenced.contains(&response.error_code) {
            (self.member_epoch, self.assigned) = (0, None);
            self.owned.clear();
        } else if response.error_code != 0 {
            self.complete = true;
        } else {
            self.confirmed_at = self.sent_at;
            self.complete = false;
            self.member_epoch = response.member_epoch;
            if let Some(assignment) = &response.assignment {
                let topics = assignment.topic_partitions.iter();
                let of_topic = |topic: &AssignedTopic| {
                    topic.partitions.iter().map(|partition| (topic.topic_id, *partition)).collect::<Vec<_>>()
                };
                self.assigned = Some(topics.flat_map(of_topic).collect());
            }
        }
    }

    fn heartbeat(&mut self, groups: &mut Groups, now: Millis) -> Receiver<ConsumerGroupHeartbeatResponse> {
        let mut reports_owned = self.complete || self.member_epoch == 0;
        if let Some(assigned) = &self.assigned
            && self.member_epoch > 0
        {
            let kept: Partitions = self.owned.intersection(assigned).copied().collect();
            // Revoke first, and add new partitions only when nothing is left to revoke.
            self.owned = if kept.len() < self.owned.len() { kept } else { assigned.clone() };
            if self.owned == *assigned {
                self.assigned = None;
            }
            reports_owned = true;
        }

        let mut topics = BTreeMap::<Uuid, Vec<i32>>::new();
        for (topic, partition) in &self.owned {
            topics.entry(*topic).or_default().push(*partition);
        }
        let topic =
            |(id, partitions)| TopicPartitions::default().with_topic_id(id).with_partitions(partitions);
        let mut request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(StrBytes::from(GROUP).into())
            .with_member_id(self.member_id())
            .with_instance_id(self.instance_id.clone())
            .with_member_epoch(self.member_epoch)
            .with_rebalance_timeout_ms(-1);
        if reports_owned {
            request.topic_partitions = Some(topics.into_iter().map(topic).collect());
        }
        if self.complete || self.member_epoch == 0 {
            request.rebalance_timeout_ms = 60_000;
            match &self.pattern {
                Some(pattern) => request.subscribed_topic_regex = Some(pattern.clone()),
                None => {
                    request.subscribed_topic_names =
                        Some(TOPICS.map(|name| StrBytes::from(name).into()).into())
                }
            }
        }

        self.sent_at = now;
        let (reply, response) = Reply::channel();
        let client = Client { id: "test".into(), host: "/127.0.0.1".into() };
        groups.consumer_heartbeat(ConsumerHeartbeat { request, client, reply }, now);
        response
    }
}

impl super::Consumer for Consumer {
    fn start(&mut self, now: Millis) {
        if !self.running {
            (self.running, self.member_epoch, self.confirmed_at) = (true, 0, now);
            self.incarnations += 1;
        }
    }

    fn step(&mut self, groups: &mut Groups, _topics: &dyn Topics, now: Millis) {
        if !self.running {
            return;
        }
        if !self.is_in_session(now) {
            self.owned.clear();
        }
        match self.response.as_mut().map(Receiver::try_recv) {
            Some(Ok(response)) => self.handle_response(&response),
            Some(Err(TryRecvError::Empty)) => return,
            Some(Err(TryRecvError::Closed)) => self.complete = true,
            None => {}
        }
        self.response = Some(self.heartbeat(groups, now));
    }

    fn crash(&mut self) {
        self.running = false;
        self.owned.clear();
        self.assigned = None;
        self.response = None;
    }

    /// Nothing to do: `step` notices the closed channel and sends a full request.
    fn reconnect(&mut self) {}

    fn leave(&mut self, groups: &mut Groups, now: Millis) {
        if !self.running || self.member_epoch <= 0 {
            return;
        }
        self.crash();
        self.member_epoch = if self.instance_id.is_some() { -2 } else { -1 };
        drop(self.heartbeat(groups, now));
    }

    fn is_running(&self) -> bool {
        self.running
    }

    fn reads(&self, now: Millis) -> Option<&Partitions> {
        (self.running && self.is_in_session(now)).then_some(&self.owned)
    }

    fn identity(&self) -> Identity {
        let (member_id, instance_id) = (self.member_id(), self.instance_id.clone());
        Identity { member_id, instance_id, generation: self.member_epoch }
    }
}
