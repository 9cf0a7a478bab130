//! Handles the simulated brokers' controller requests with the production controller logic.

use std::collections::HashSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    AlterPartitionRequest, BrokerHeartbeatRequest, BrokerRegistrationRequest, alter_partition_request,
    alter_partition_response,
};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::{self, Draft, LOG_REPORT_FEATURE, Rules};
use metadata::image::ConfigResource;
use metadata::{MetadataImage, PartitionImage, SUPPORTED_FEATURES};
use rand::RngExt as _;
use storage::{DirectoryStatus, State};
use uuid::Uuid;
use wire::ids::{BrokerEpoch, BrokerId, DirectoryId};
use wire::records::metadata::{ConfigRecord, FeatureLevelRecord};

use super::broker::{Broker, Disk};
use super::network::Message;
use super::{MIN_ISR, World};
use crate::lifecycle::directory_ids::DirectoryIds;
use crate::lifecycle::placed::Placed;
use crate::replica::isr::IsrChange;
use crate::replica::isr_changer::partition_data;

/// The controller's static `min.insync.replicas`, which may differ from the brokers' value.
pub(super) struct StaticMinIsr(pub(super) usize);

impl Rules for StaticMinIsr {
    fn check(&self, _: &ConfigResource, _: &str, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn topic_config(&self, image: &MetadataImage, topic: &str, key: &str) -> Option<String> {
        let levels = [ConfigResource::Topic(topic.into()), ConfigResource::Broker(None)];
        let dynamic = levels.iter().find_map(|level| image.config(level, key)).map(str::to_owned);
        dynamic.or_else(|| (key == MIN_ISR).then(|| self.0.to_string()))
    }

    fn default(&self, _: &ConfigResource, _: &str) -> Option<String> {
        None
    }

    fn topic_size(&self) -> (i32, i16) {
        (1, 3)
    }
}

impl World {
    pub(super) fn decide<A>(&mut self, decide: impl FnOnce(&mut Draft<'_>) -> A) -> A {
        let (image, end) = self.versions.last().unwrap().clone();
        let mut draft = Draft::new(image, end, &mut self.sessions, &self.rules, self.now);
        let result = decide(&mut draft);
        let next = (draft.image().clone(), draft.next_offset());
        if next.1 > end {
            if let Some(PartitionImage { leader, replicas, isr, eligible, last_eligible, .. }) =
                next.0.partition(self.topic, 0)
            {
                self.trace(format_args!("leader {leader:?} of {replicas:?}, ISR {isr:?}, ELR {eligible:?}, last known {last_eligible:?}"));
            }
            self.versions.push(next);
        }
        result
    }

    /// Bootstraps the metadata like Plimsoll 0.1.0, which set no cluster-wide `min.insync.replicas` and allowed a
    /// per-broker value.
    pub(super) fn bootstrap_as_release_0_1_0(&mut self) {
        self.decide(|draft| {
            for (name, levels) in SUPPORTED_FEATURES {
                draft.push(FeatureLevelRecord { name: (*name).to_owned(), feature_level: *levels.end() });
            }
            let name = MIN_ISR.to_owned();
            let value = Some("1".to_owned());
            draft.push(ConfigRecord { resource_type: 4, resource_name: "2".into(), name, value });
        });
    }

    /// Simulates a controller failover. The new controller has only the metadata, and no in-memory state.
    pub(super) fn activate_controller(&mut self) {
        let unfenced = self.versions.last().unwrap().0.brokers().filter(|broker| !broker.fenced);
        self.sessions.restart(unfenced.map(|broker| broker.id), self.now);
        self.decide(controller::bootstrap);
    }

    /// Registers broker `id` with the controller, and returns whether the registration was accepted.
    pub(super) fn register(&mut self, id: i32, directories: HashSet<DirectoryId>) -> bool {
        let broker = &self.brokers[&id];
        let features =
            SUPPORTED_FEATURES.iter().cloned().chain([(LOG_REPORT_FEATURE, 0..=1)]).map(|(name, levels)| {
                kafka_protocol::messages::broker_registration_request::Feature::default()
                    .with_name(StrBytes::from_static_str(name))
                    .with_min_supported_version(*levels.start())
                    .with_max_supported_version(*levels.end())
            });
        let request = BrokerRegistrationRequest::default()
            .with_broker_id(id.into())
            .with_incarnation_id(controller::incarnation_id(&id.to_be_bytes(), broker.incarnation as u64))
            .with_features(features.collect())
            .with_log_dirs(sorted(directories.iter().copied()))
            .with_previous_broker_epoch(if broker.stopped_cleanly { broker.epoch.0 } else { -1 });
        let registered = self.decide(|draft| controller::register(draft, request));
        match &registered {
            Ok(epoch) => (self.broker(id).epoch, self.broker(id).registered) = (*epoch, directories),
            Err(refusal) => assert_eq!(refusal.error, ResponseError::DuplicateBrokerRegistration),
        }
        registered.is_ok()
    }

    pub(super) fn directory_ids(&self, id: i32) -> DirectoryIds {
        let broker = &self.brokers[&id];
        let status = DirectoryStatus {
            id: Some(DirectoryId(broker.directory)),
            path: "/d".into(),
            state: match broker.disk {
                Disk::Online | Disk::Stalled => State::Online,
                Disk::Saturated => State::Saturated,
                Disk::Offline => State::Offline,
            },
            reason: None,
            total_bytes: 0,
            usable_bytes: 0,
            ballast_bytes: 0,
            saturated_count: 0,
            relieved_count: 0,
            detached_logs: 0,
            cordoned: None,
            stalled: false,
        };
        DirectoryIds::of(BrokerId(id), &[status], &broker.registered, &self.versions[broker.version].0)
    }

    /// Simulates one round of a broker's registration and heartbeat loop.
    pub(super) fn heartbeat(&mut self, id: i32) {
        let me = BrokerId(id);
        let ids = self.directory_ids(id);
        let Broker { registered, version, epoch, .. } = &self.brokers[&id];
        let registered = registered.clone();
        let epoch = *epoch;
        let filled: HashSet<_> = registered.intersection(&ids.saturated).copied().collect();
        if !filled.is_empty() {
            let moves = Placed::without_successor(&self.versions[*version].0, me, &filled);
            let reserves = filled.iter().map(|directory| directory.reserve());
            assert!(self.register(id, registered.iter().copied().chain(reserves).collect()));
            self.deliver(Message::Report(Placed::request(me, Some(epoch), &moves)));
        }
        if !registered.is_disjoint(&ids.impaired) {
            self.send_heartbeat(id, &ids);
        }
        if self.brokers[&id].is_alive {
            if !ids.usable.is_subset(&self.brokers[&id].registered) {
                assert!(self.register(id, ids.usable.clone()));
            }
            self.send_heartbeat(id, &ids);
        }
    }

    fn send_heartbeat(&mut self, id: i32, ids: &DirectoryIds) {
        let broker = &self.brokers[&id];
        let request = BrokerHeartbeatRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(broker.epoch.0)
            .with_current_metadata_offset(self.versions[broker.version].1.0 - 1)
            .with_want_fence(!ids.can_lead || !broker.is_ready)
            .with_want_shut_down(broker.is_leaving)
            .with_offline_log_dirs(sorted(broker.registered.intersection(&ids.impaired).copied()));
        self.broker(id).registered.retain(|directory| !ids.impaired.contains(directory));
        if self.decide(|draft| controller::heartbeat(draft, &request)).unwrap().should_shut_down {
            self.stop(id, true);
        }
    }

    /// Sends a directory assignment to the controller. If the broker's disk is full, half of these requests are
    /// queued in the simulated network instead of being delivered at once.
    pub(super) fn assign_directory(&mut self, id: i32, directory: DirectoryId) {
        let placed = Placed { topic_id: self.topic, partition: 0, directory };
        let message =
            Message::Report(Placed::request(BrokerId(id), Some(self.brokers[&id].epoch), &[placed]));
        if self.brokers[&id].disk == Disk::Saturated && self.random.random_bool(0.5) {
            self.messages.push(message);
        } else {
            self.deliver(message);
        }
    }

    pub(super) fn alter(
        &mut self,
        from: i32,
        epoch: BrokerEpoch,
        change: &IsrChange,
    ) -> alter_partition_response::PartitionData {
        let topic = alter_partition_request::TopicData::default()
            .with_topic_id(self.topic.0)
            .with_partitions(vec![partition_data(0, change)]);
        let request = AlterPartitionRequest::default()
            .with_broker_id(from.into())
            .with_broker_epoch(epoch.0)
            .with_topics(vec![topic]);
        let mut response = self.decide(|draft| controller::alter_partition(draft, request)).unwrap();
        response.topics[0].partitions.remove(0)
    }
}

/// Sorts the ids, because a hash set's order would make runs with the same seed differ.
fn sorted(directories: impl Iterator<Item = DirectoryId>) -> Vec<Uuid> {
    let mut ids: Vec<_> = directories.map(|directory| directory.0).collect();
    ids.sort_unstable();
    ids
}
