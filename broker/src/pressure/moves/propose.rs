//! Chooses a replica to move and a target directory, and publishes the planned move in the cluster metadata.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant, SystemTime};

use futures::future::join_all;
use metadata::pressure::PlannedMove;
use metadata::{Holds, MetadataImage, Movement};
use storage::PartitionLog;
use wire::ids::TopicPartition;

use super::Mover;
use super::plan::{Candidate, Target, Targets};
use crate::config::PressureConfig;
use crate::coordinators::internal_topics::is_internal;
use crate::lifecycle::BrokerConnection;
use crate::pressure::publish::ChangeError;
use crate::pressure::report::DirectoryPressure;
use crate::pressure::trend::TopicGrowth;

/// The delay before searching again after no suitable replica move was found.
const SEARCH_PAUSE: Duration = Duration::from_secs(5);

impl Mover<'_> {
    pub(super) async fn propose(&mut self, config: &PressureConfig) -> Result<(), ChangeError> {
        self.current = None;
        let image = self.pressure.image();
        let now = Instant::now();
        self.leaving.retain(|leaving| leaving.removed_at > now);
        let is_held = Holds::of(&image).has(Movement::Reassignment, SystemTime::now());
        if config.move_scope == "none" || is_held || now < self.not_before {
            return Ok(());
        }
        let mut short = self.pressure.report().directories;
        short.retain(|directory| self.excess_bytes(directory) > 0);
        if short.is_empty() {
            self.has_warned_of_no_room = false;
            return Ok(());
        }
        let targets = self.targets(config, &image).await;
        let sizes = self.sizes_to_copy(&image, &short).await;
        let Some(planned) =
            short.iter().find_map(|directory| self.plan(config, &image, directory, &targets, &sizes))
        else {
            if !std::mem::replace(&mut self.has_warned_of_no_room, true) {
                tracing::warn!(
                    "no replica can move out of a filling log directory: no other directory has room"
                );
            }
            self.not_before = Instant::now() + SEARCH_PAUSE;
            return Ok(());
        };
        self.pressure.publish(PlannedMove::KEY, Some(planned.to_string())).await
    }

    /// The bytes that must still be moved out of `directory`. Replicas that have moved but whose files await
    /// `file.delete.delay.ms` are subtracted, since their space will soon be free. A saturated (full) directory
    /// deletes those files at once, so its measured excess already reflects them.
    fn excess_bytes(&self, directory: &DirectoryPressure) -> u64 {
        let leaving =
            self.leaving.iter().filter(|it| it.directory == directory.id && !directory.is_saturated);
        directory.excess_bytes.saturating_sub(leaving.map(|leaving| leaving.bytes).sum())
    }

    async fn targets(&self, config: &PressureConfig, image: &MetadataImage) -> Targets {
        let me = self.pressure.node_id;
        let holds = Holds::of(image);
        let brokers = image.brokers().filter(|broker| {
            let is_in_scope = broker.id == me || (config.move_scope == "cluster" && broker.is_active());
            is_in_scope && !holds.keeps_from(broker.id, SystemTime::now())
        });
        let brokers: Vec<_> = brokers.map(|broker| broker.id).collect();
        let reports = brokers.into_iter().map(|broker| async move {
            let report =
                self.pressure.report_of(broker, &mut BrokerConnection::default()).await.unwrap_or_default();
            report.directories.into_iter().map(move |directory| Target {
                broker,
                directory: directory.id,
                room_bytes: directory.room_bytes(directory.watermarks.low_free_bytes),
                total_bytes: directory.total_bytes,
                usable_bytes: directory.usable_bytes,
                path: directory.path,
                ..Target::default()
            })
        });
        let directories = join_all(reports).await.into_iter().flatten().collect();
        let racks = image.brokers().filter_map(|broker| Some((broker.id, broker.rack.clone()?))).collect();
        Targets { source: me, directories, racks }
    }

    /// The bytes that a move copies for each log in `directories`. For a replica that is not in sync, that is the size
    /// of its leader's log. Such a replica is left out if its leader does not respond.
    async fn sizes_to_copy(
        &self,
        image: &MetadataImage,
        directories: &[DirectoryPressure],
    ) -> HashMap<TopicPartition, u64> {
        let mut sizes = HashMap::new();
        let mut behind = Vec::new();
        for log in self.pressure.logs.partitions() {
            let name = log.topic_partition().clone();
            let Some(partition) = image.partition(log.topic_id(), name.partition) else { continue };
            if !directories.iter().any(|directory| directory.id == log.directory()) {
                continue;
            }
            if partition.isr.contains(&self.pressure.node_id)
                || partition.leader == Some(self.pressure.node_id)
            {
                sizes.insert(name, log.size_bytes());
            } else if let Some(leader) = partition.leader {
                behind.push((name, leader, log.size_bytes()));
            }
        }

        let leaders: BTreeSet<_> = behind.iter().map(|(_, leader, _)| *leader).collect();
        let requests = leaders
            .into_iter()
            .map(|leader| async move { Some((leader, self.pressure.sizes_at(leader).await?)) });
        let at_leaders: HashMap<_, _> = join_all(requests).await.into_iter().flatten().collect();
        for (name, leader, own_bytes) in behind {
            if let Some(leader_bytes) = at_leaders.get(&leader).and_then(|sizes| sizes.get(&name)) {
                sizes.insert(name, own_bytes.max(*leader_bytes));
            }
        }
        sizes
    }

    fn plan(
        &self,
        config: &PressureConfig,
        image: &MetadataImage,
        directory: &DirectoryPressure,
        targets: &Targets,
        sizes: &HashMap<TopicPartition, u64>,
    ) -> Option<PlannedMove> {
        let mut logs = self.pressure.logs.partitions();
        logs.retain(|log| log.directory() == directory.id);
        let rate = config.move_bytes_per_second.unsigned_abs();
        let growths = growth_per_log(directory, &logs);
        let growth =
            |log: &PartitionLog| growths.get(log.topic_partition().topic.as_str()).copied().unwrap_or(0);
        let candidates: Vec<_> = logs
            .iter()
            .filter_map(|log| candidate(image, log, *sizes.get(log.topic_partition())?, growth(log), rate))
            .collect();
        let (candidate, target) = targets.choose(&candidates, self.excess_bytes(directory))?;
        Some(PlannedMove {
            topic_id: image.topic(candidate.partition.topic.as_str())?.id,
            partition: candidate.partition.partition,
            broker: target.broker,
            directory: target.directory,
            bytes: candidate.bytes,
        })
    }
}

/// Estimates each topic's growth per log, in bytes per second, by dividing its growth evenly among its logs.
fn growth_per_log<'a>(directory: &'a DirectoryPressure, logs: &[PartitionLog]) -> HashMap<&'a str, u64> {
    let share = |growing: &'a TopicGrowth| {
        let count = logs.iter().filter(|log| log.topic_partition().topic.as_str() == growing.topic).count();
        (growing.topic.as_str(), growing.bytes_per_second / count.max(1) as u64)
    };
    directory.forecast.growing_topics.iter().map(share).collect()
}

/// Returns the log as a candidate for a move if it is intact, is not being reassigned, and grows more slowly than
/// it can be copied.
fn candidate(
    image: &MetadataImage,
    log: &PartitionLog,
    copied_bytes: u64,
    growth: u64,
    rate: u64,
) -> Option<Candidate> {
    let name = log.topic_partition();
    let partition = image.partition(log.topic_id(), name.partition)?;
    let is_intact = log.detached_reason().is_none() && log.damage().is_empty();
    let is_available = partition.leader.is_some() && !partition.is_reassigning();
    let is_movable = is_intact && is_available && !is_internal(name.topic.as_str()) && growth < rate;
    (is_movable && log.size_bytes() > 0).then(|| Candidate {
        partition: name.clone(),
        // Add the bytes that producers will append to the log while it is being copied.
        bytes: (copied_bytes as f64 * (rate as f64 / (rate - growth) as f64)) as u64,
        freed_bytes: log.size_bytes(),
        replicas: partition.replicas.clone(),
    })
}
