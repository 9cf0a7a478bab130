//! The heartbeats of consumer groups (KIP-848) and share groups (KIP-932).

use coordinator::group::{Client, ConsumerHeartbeat, Groups, ShareHeartbeat};
use coordinator::journal::Reply;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;
use wire::ids::TopicId;

use super::{Pending, Process, REBALANCE_MS, check_code};
use crate::generated::plan::TopicSet;
use crate::generated::topics::{self, Partitions};
use crate::protocols::harness::GROUP;

impl Process {
    pub(super) fn send_consumer(&mut self, topics: TopicSet, uses_pattern: bool, groups: &mut Groups) {
        let mut request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(StrBytes::from(GROUP).into())
            .with_member_id(self.id.clone())
            .with_instance_id(self.instance_id.clone())
            .with_member_epoch(self.epoch)
            .with_rebalance_timeout_ms(if self.is_known { -1 } else { REBALANCE_MS });
        let subscription = self.changed_subscription(topics);
        if !uses_pattern {
            request.subscribed_topic_names = subscription;
        } else if subscription.is_some() {
            request.subscribed_topic_regex = Some(topics::names(topics).collect::<Vec<_>>().join("|").into());
        }
        if !self.is_known || !self.has_reported {
            let owned = self.owned.iter().map(|(topic_id, index)| {
                TopicPartitions::default().with_topic_id(topic_id.0).with_partitions(vec![*index])
            });
            request.topic_partitions = Some(owned.collect());
        }

        let (reply, response) = Reply::channel();
        groups.consumer_heartbeat(
            ConsumerHeartbeat { request, client: Client::default(), reply },
            self.sent_at,
        );
        self.pending = Some(Pending::Consumer(response));
    }

    pub(super) fn send_share(&mut self, topics: TopicSet, groups: &mut Groups) {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(StrBytes::from(GROUP).into())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_subscribed_topic_names(self.changed_subscription(topics));

        let (reply, response) = Reply::channel();
        groups.share_heartbeat(ShareHeartbeat { request, client: Client::default(), reply }, self.sent_at);
        self.pending = Some(Pending::Share(response));
    }

    /// The topic names for the next heartbeat; `None` if the coordinator already has them or the member is
    /// leaving.
    fn changed_subscription(&mut self, topics: TopicSet) -> Option<Vec<TopicName>> {
        let has_changed = std::mem::replace(&mut self.sent_topics, topics) != topics;
        let names = topics::names(topics).map(|name| StrBytes::from(name).into());
        (self.epoch >= 0 && (has_changed || !self.is_known)).then(|| names.collect())
    }

    pub(super) fn handle_consumer(
        &mut self,
        response: ConsumerGroupHeartbeatResponse,
    ) -> Result<(), ResponseError> {
        check_code(response.error_code)?;
        let assigned = response.assignment.map(|assignment| {
            flatten(assignment.topic_partitions.into_iter().map(|topic| (topic.topic_id, topic.partitions)))
        });
        self.confirm(response.member_epoch, assigned);
        Ok(())
    }

    pub(super) fn handle_share(
        &mut self,
        response: ShareGroupHeartbeatResponse,
    ) -> Result<(), ResponseError> {
        check_code(response.error_code)?;
        let assigned = response.assignment.map(|assignment| {
            flatten(assignment.topic_partitions.into_iter().map(|topic| (topic.topic_id, topic.partitions)))
        });
        self.confirm(response.member_epoch, assigned);
        Ok(())
    }

    /// Applies a successful heartbeat response. If it contains a new assignment, the member acknowledges that
    /// assignment in its next heartbeat.
    pub(super) fn confirm(&mut self, epoch: i32, assigned: Option<Partitions>) {
        self.epoch = epoch;
        self.confirmed_at = Some(self.sent_at);
        self.has_reported = assigned.is_none();
        if let Some(assigned) = assigned {
            self.owned = assigned;
        }
    }
}

fn flatten(topics: impl Iterator<Item = (Uuid, Vec<i32>)>) -> Partitions {
    topics.flat_map(|(id, indexes)| indexes.into_iter().map(move |index| (TopicId(id), index))).collect()
}
