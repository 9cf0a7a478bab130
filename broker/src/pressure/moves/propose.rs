//! Chooses a replica to move and a target directory, and publishes the planned move in the cluster metadata.

use std::collections::HashMap;
use std::time::{Duration, Instant, SystemTime};

use futures::future::join_all;
use metadata::pressure::PlannedMove;
use metadata::{Holds, MetadataImage, Movement};
use storage::PartitionLog;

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
        let Some(planned) = short.iter().find_map(|directory| self.plan(config, &image, directory, &targets))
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
            })
        });
        let directories = join_all(reports).await.into_iter().flatten().collect();
        let racks = image.brokers().filter_map(|broker| Some((broker.id, broker.rack.clone()?))).collect();
        Targets { source: me, directories, racks }
    }

    fn plan(
        &self,
        config: &PressureConfig,
        image: &MetadataImage,
        directory: &DirectoryPressure,
        targets: &Targets,
    ) -> Option<PlannedMove> {
        let mut logs = self.pressure.logs.partitions();
        logs.retain(|log| log.directory() == directory.id);
        let rate = config.move_bytes_per_second.unsigned_abs();
        let growths = growth_per_log(directory, &logs);
        let growth =
            |log: &PartitionLog| growths.get(log.topic_partition().topic.as_str()).copied().unwrap_or(0);
        let candidates: Vec<_> =
            logs.iter().filter_map(|log| candidate(image, log, growth(log), rate)).collect();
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
fn candidate(image: &MetadataImage, log: &PartitionLog, growth: u64, rate: u64) -> Option<Candidate> {
    let name = log.topic_partition();
    let partition = image.partition(log.topic_id(), name.partition)?;
    let is_intact = log.detached_reason().is_none() && log.damage().is_empty();
    let is_available = partition.leader.is_some() && !partition.is_reassigning();
    let is_movable = is_intact && is_available && !is_internal(name.topic.as_str()) && growth < rate;
    (is_movable && log.size_bytes() > 0).then(|| Candidate {
        partition: name.clone(),
        // Add the bytes that producers will append to the log while it is being copied.
        bytes: (log.size_bytes() as f64 * (rate as f64 / (rate - growth) as f64)) as u64,
        replicas: partition.replicas.clone(),
    })
}
