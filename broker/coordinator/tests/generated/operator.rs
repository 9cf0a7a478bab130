//! Simulates admin requests and other groups' traffic, with the same calls that the broker's handlers make.

use coordinator::group::{Groups, Topics as _};
use coordinator::journal::Reply;
use coordinator::share::StateWrite;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::ids::{LeaderEpoch, Offset, TopicId};
use wire::records::share_state::SharePartitionKey;

use super::offsets::commit_without_member;
use super::plan::Protocol;
use super::request::{Outcome, Request};
use super::topics::{self, NAMES};
use super::world::{World, group_type};
use crate::protocols::harness::GROUP;

const OTHER_GROUP: &str = "other";

/// The most records that the share state log may retain during a burst of writes. A longer log means that pruning is
/// not keeping up.
const STATE_LOG_RECORDS_MAX: usize = 30_000;

impl World {
    pub(super) fn create_or_grow_topic(&mut self, topic: usize, partitions: i32) {
        match self.cluster.by_name(NAMES[topic]) {
            Some(topic) if topic.partitions < 5 => self.cluster.add_partition(topic.id),
            Some(_) => {}
            None => self.cluster.create(NAMES[topic], partitions),
        }
    }

    /// Deletes a topic, and notifies the coordinators that are running.
    pub(super) fn delete_topic(&mut self, topic: usize) {
        let Some(topic) = self.cluster.by_name(NAMES[topic]) else { return };
        self.cluster.delete(topic.id);
        self.groups.machine.iter_mut().for_each(|groups| groups.forget_topic(&topic.name));
        self.states.machine.iter_mut().for_each(|states| states.forget_topic(topic.id, self.now));
        self.shares.drop_deleted_topics(&*self.cluster);
    }

    pub(super) fn delete_group(&mut self) {
        let now = self.now;
        if let Some(request) = self.send(|groups, reply| groups.delete(&GROUP.into(), reply, now)) {
            self.offsets.deleting_group(request.clone());
            self.shares.restarting(None, request);
        }
    }

    pub(super) fn delete_offsets(&mut self, topic: usize) {
        let partitions = self.partitions(topic);
        let Some(groups) = self.groups.machine.as_ref().filter(|_| !partitions.is_empty()) else { return };
        let group_id = StrBytes::from(GROUP);
        let now = self.now;
        if group_type(Some(groups)) == "share" {
            let topics = partitions.iter().map(|(topic_id, _)| *topic_id).collect();
            if let Some(request) =
                self.send(|groups, reply| groups.forget_shared(&group_id, topics, reply, now))
            {
                self.shares.restarting(Some(partitions.into_iter().map(|it| (it, 0)).collect()), request);
            }
            return;
        }

        let is_stable =
            groups.describe(&group_id).is_some_and(|group| group.group_state.as_str() == "Stable");
        match groups.topics_in_use(&group_id) {
            Ok(in_use) if !in_use.contains(NAMES[topic]) => {
                let names = partitions.iter().filter_map(|it| topics::named(*it, &*self.cluster)).collect();
                if let Some(request) =
                    self.send(|groups, reply| groups.delete_offsets(&group_id, names, reply))
                {
                    self.offsets.deleting_offsets(partitions, request);
                }
            }
            Err(error) if is_stable => {
                self.faults.report("subscription-unreadable", format!("OffsetDelete gets {error:?}"));
            }
            Ok(_) | Err(_) => {}
        }
    }

    pub(super) fn alter_offsets(&mut self, topic: usize, percent: i64) {
        let partitions = self.partitions(topic);
        let Some(groups) = self.groups.machine.as_mut().filter(|_| !partitions.is_empty()) else { return };
        let now = self.now;
        if self.members[0].setup.protocol != Protocol::Share {
            return self.offsets.commit_as_operator(partitions, groups, &*self.cluster, now);
        }

        let starts: Vec<_> =
            partitions.into_iter().map(|it| (it, self.shares.records(it).end() * percent / 100)).collect();
        let offsets =
            starts.iter().map(|((topic_id, index), start)| (*topic_id, *index, Offset(*start))).collect();
        if let Some(request) =
            self.send(|groups, reply| groups.reset_shared(&GROUP.into(), offsets, reply, now))
        {
            self.shares.restarting(Some(starts.into_iter().collect()), request);
        }
    }

    /// Checks the offset of every partition. Returns whether all are stable.
    pub(super) fn fetch_offsets(&mut self) -> bool {
        let Some(groups) = &self.groups.machine else { return false };
        let mut are_stable = true;
        for partition in topics::partitions(!0, &*self.cluster) {
            are_stable &= self.offsets.fetch(partition, groups, &*self.cluster, self.now, &mut self.faults);
        }
        are_stable
    }

    pub(super) fn commit_for_other_group(&mut self) {
        let now = self.now;
        let commit = commit_without_member(OTHER_GROUP, &self.partitions(0), 0, &*self.cluster, now);
        self.send(|groups, reply| groups.commit(commit, reply, now));
    }

    /// Writes up to `writes` share state updates for an unrelated group. Stops if one does not succeed
    /// immediately.
    pub(super) fn acknowledge_for_other_group(&mut self, writes: usize) {
        let key =
            SharePartitionKey { group_id: OTHER_GROUP.into(), topic_id: TopicId::default(), partition: 0 };
        for start in (0..writes as i64).map(Offset) {
            let Some(states) = &mut self.states.machine else { return };
            let write =
                StateWrite { state_epoch: 1, leader_epoch: LeaderEpoch(0), start, batches: Vec::new() };
            let request = Request::send(|reply| match start.0 {
                0 => states.initialize(key.clone(), 1, start, reply, self.now),
                _ => states.write(key.clone(), write, reply, self.now),
            });
            self.run_share_coordinator();
            if request.outcome() != Outcome::Done {
                return;
            }
            if self.states.log.retained() > STATE_LOG_RECORDS_MAX {
                return self.faults.report("share-state-log-unbounded", format!("after {start} writes"));
            }
        }
    }

    fn send(&mut self, send: impl FnOnce(&mut Groups, Reply<Result<(), ResponseError>>)) -> Option<Request> {
        let groups = self.groups.machine.as_mut()?;
        let request = Request::send(|reply| send(groups, reply));
        self.operator_requests.push(request.clone());
        Some(request)
    }
}
