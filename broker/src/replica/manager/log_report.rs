//! Reports missing logs and log ends to the controller, so that it does not elect a replica that has lost
//! records.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use metadata::controller::{LogEnd, LogHistory, LogReport, LogState};
use metadata::{MetadataImage, PartitionImage, TopicImage};
use storage::log::History;
use storage::{DirectoryStatus, PartitionLog, State, Stray};
use tokio::sync::watch;
use tokio::time::Instant;
use wire::ids::{BrokerId, DirectoryId, LeaderEpoch, Offset, TopicIdPartition, TopicPartition};

use super::ReplicaManager;
use super::disposition::{Disposition, decide};
use crate::lifecycle::{BrokerStatus, Controllers};
use crate::network::Backoff;

/// The shortest time between two reports.
const INTERVAL: Duration = Duration::from_millis(100);
/// The interval for resending reports. The controller keeps them only in memory, so a failover loses them.
const REPEAT: Duration = Duration::from_secs(1);

/// Builds the start-up report to the controller: the replicas that it could elect but whose logs are missing. That
/// includes those that are about to adopt a stray or use a duplicate, which may be an old or partial copy.
fn missing(image: &MetadataImage, me: BrokerId, logs: &StoredLogs<'_>) -> Vec<LogReport> {
    let own = image.partitions_of(me).filter(|(.., partition)| counted_on(partition).any(|it| it == me));
    collect(own, |id, partition| {
        if logs.manager.may_have_removed_log(&id.topic_partition, partition) {
            return Some(LogState::Missing);
        }
        logs.state(id, partition).filter(|state| *state == LogState::Missing)
    })
}

/// The replicas that have, or last had, every committed record.
fn counted_on(partition: &PartitionImage) -> impl Iterator<Item = BrokerId> {
    partition.isr.iter().chain(&partition.eligible).chain(&partition.last_eligible).copied()
}

/// Builds the report to the controller of this broker's log ends for replicated partitions that have no leader.
fn leaderless(image: &MetadataImage, me: BrokerId, logs: &StoredLogs<'_>) -> Vec<LogReport> {
    collect(needing_reports(image, me), |id, partition| match logs.state(id, partition)? {
        LogState::Missing => logs.resolve_missing(id, partition),
        state => Some(state),
    })
}

type Listed<'a> = (&'a TopicImage, i32, &'a PartitionImage);

fn needing_reports(image: &MetadataImage, me: BrokerId) -> impl Iterator<Item = Listed<'_>> {
    let leaderless = image.leaderless_partitions_of(me);
    leaderless.filter(move |(.., it)| it.replicas.len() > 1 && it.replicas.contains(&me))
}

fn collect<'a>(
    partitions: impl Iterator<Item = Listed<'a>>,
    state: impl Fn(&TopicIdPartition, &PartitionImage) -> Option<LogState>,
) -> Vec<LogReport> {
    let report = |(topic, index, partition): Listed<'_>| {
        let topic_partition = TopicPartition { topic: topic.name.clone(), partition: index };
        let id = TopicIdPartition { topic_id: topic.id, topic_partition };
        let state = state(&id, partition)?;
        Some(LogReport { topic: topic.id, partition: index, leader_epoch: partition.leader_epoch, state })
    };
    partitions.filter_map(report).collect()
}

/// The logs in this broker's directories.
struct StoredLogs<'a> {
    manager: &'a ReplicaManager,
    directories: Vec<DirectoryStatus>,
}

impl<'a> StoredLogs<'a> {
    fn new(manager: &'a ReplicaManager) -> Self {
        Self { manager, directories: manager.logs.directories() }
    }

    /// Whether the log is this broker's replica, even if its `partition.metadata` needs repair.
    fn is_replica(&self, log: &PartitionLog) -> bool {
        let image = &self.manager.metadata.borrow().image;
        let me = self.manager.node_id();
        let disposition = decide(image, me, log.topic_partition(), log.into());
        matches!(disposition, Disposition::Keep | Disposition::RepairTopicId(_))
    }

    /// Whether the replica's log was set aside as a stray and is about to be put back into use.
    fn may_be_stray(&self, id: &TopicIdPartition, assigned: DirectoryId) -> bool {
        !self.manager.own_strays(id, Some(assigned)).is_empty()
    }

    /// The state of a replica's log; `None` while the replica leads or follows, since its log can still grow.
    fn state(&self, id: &TopicIdPartition, partition: &PartitionImage) -> Option<LogState> {
        let assigned = partition.directory_of(self.manager.node_id())?;
        let name = &id.topic_partition;
        let replica = self.manager.get(name.topic.as_str(), name.partition);
        if replica.is_some_and(|replica| replica.following().is_some() || replica.leading(|_| ()).is_some()) {
            return None;
        }
        if self.manager.may_have_newer_log(name, partition) {
            return Some(LogState::Unreadable);
        }
        // `contains` also counts logs that are not open yet, whereas `get` returns only open ones. Call `contains`
        // first, so that a log that is being opened concurrently is not reported as missing.
        let exists = self.manager.logs.contains(name);
        Some(match self.manager.logs.get(name) {
            Some(log) if self.is_replica(&log) => LogState::Open(self.reported_end(&log, partition)),
            None if exists || may_be_offline(&self.directories, assigned) => LogState::Unreadable,
            _ => LogState::Missing,
        })
    }

    /// Whether the offsets that this replica has lost at its end count in unclean recovery. They do unless only other
    /// replicas can say which were committed.
    fn counts_lost_offsets(&self, partition: &PartitionImage) -> bool {
        counted_on(partition).next().is_none() || counted_on(partition).any(|it| it == self.manager.node_id())
    }

    /// The end with which a log takes part in unclean recovery.
    fn reported_end(&self, log: &PartitionLog, partition: &PartitionImage) -> LogEnd {
        if self.counts_lost_offsets(partition) {
            return log_end(log);
        }
        end_at(log, before_damage(log, log.end_offset()))
    }

    /// The leader epochs of a log that is reported as open.
    fn history(&self, image: &MetadataImage, report: &LogReport) -> Option<LogHistory> {
        let topic = image.topic_by_id(report.topic)?.name.clone();
        let log = self.manager.logs.get(&TopicPartition { topic, partition: report.partition })?;
        let History { start, epochs, .. } = log.history();
        if !self.is_replica(&log) {
            return None;
        }
        let history = LogHistory::new(report.topic, report.partition, start, &epochs);
        Some(history.with_committed(committed_end(&log)))
    }

    /// The state to report for a leaderless partition whose log is missing; `None` while it may still be recovered.
    fn resolve_missing(&self, id: &TopicIdPartition, partition: &PartitionImage) -> Option<LogState> {
        let name = &id.topic_partition;
        if self.may_be_stray(id, partition.directory_of(self.manager.node_id())?) {
            return Some(LogState::Unreadable);
        }
        // Wait for a pending reconciliation, which may still recover the log by repairing its topic id or adopting
        // a stray.
        if self.manager.reconciling().contains_key(name) {
            return None;
        }
        let may_hold_records = |stray: &Stray| {
            stray.partition == *name && stray.has_records && stray.topic_id.is_none_or(|it| it == id.topic_id)
        };
        let logs = &self.manager.logs;
        if self.manager.may_be_in_removed_directory(partition)
            || !logs.strays(may_hold_records).is_empty()
            || logs.get(name).is_some()
        {
            return Some(LogState::Unreadable);
        }
        // On a full disk, report the end that the new log will have.
        Some(LogState::Open(match logs.lost_end(name) {
            Some(offset) if self.counts_lost_offsets(partition) => LogEnd { offset, ..LogEnd::EMPTY },
            _ => LogEnd::EMPTY,
        }))
    }
}

/// Whether a log that was not found may be in an offline log directory, given the directory id that the metadata
/// assigns to it. If so, no empty log is created in its place.
pub(super) fn may_be_offline(directories: &[DirectoryStatus], assigned: DirectoryId) -> bool {
    let is_offline = |directory: &DirectoryStatus| directory.state == State::Offline;
    match assigned {
        DirectoryId::UNASSIGNED | DirectoryId::MIGRATING => false,
        DirectoryId::LOST => directories.iter().any(is_offline),
        id => match directories.iter().find(|it| it.id.is_some_and(|own| own.is_named_by(id))) {
            Some(directory) => is_offline(directory),
            None => directories.iter().any(|directory| directory.id.is_none()),
        },
    }
}

pub(super) fn log_end(log: &PartitionLog) -> LogEnd {
    end_at(log, log.end_offset())
}

/// The end of the last intact record below the high watermark. It can overrule other logs, so its epoch is never a guess.
fn committed_end(log: &PartitionLog) -> LogEnd {
    let offset = before_damage(log, log.high_watermark());
    match log.epoch_at(offset.plus(-1)) {
        Some(epoch) => LogEnd { epoch, offset },
        None => LogEnd::EMPTY,
    }
}

/// Moves `end` back over the damaged offsets right before it.
fn before_damage(log: &PartitionLog, mut end: Offset) -> Offset {
    for damage in log.damage().iter().rev() {
        if damage.offsets.contains(&end.plus(-1)) {
            end = damage.offsets.start;
        }
    }
    end
}

fn end_at(log: &PartitionLog, offset: Offset) -> LogEnd {
    if offset == Offset(0) {
        return LogEnd::EMPTY;
    }
    // Fall back to the latest leader epoch if retention has deleted every record.
    let epoch = log.epoch_at(offset.plus(-1)).or_else(|| log.latest_epoch());
    LogEnd { epoch: epoch.unwrap_or(LeaderEpoch::NONE), offset }
}

/// Reports this broker's missing logs and log end offsets to the controller.
pub(super) struct LogReporter {
    pub(super) manager: Arc<ReplicaManager>,
    pub(super) controllers: Arc<Controllers>,
    pub(super) broker_status: watch::Receiver<BrokerStatus>,
}

impl LogReporter {
    /// Waits until the metadata shows this process's registration, then reports missing logs; `None` on
    /// shutdown.
    ///
    /// This must finish before any replica becomes leader or follower, because older metadata may still name this
    /// broker as the leader of a log that it has lost. It must also finish before any log is created: if the broker
    /// replaced a missing log with an empty one and then restarted, it would never report the loss.
    pub(super) async fn report_start(&mut self) -> Option<()> {
        let epoch =
            self.broker_status.wait_for(|broker_status| broker_status.epoch.is_some()).await.ok()?.epoch?;
        let mut metadata = self.manager.metadata.clone();
        let registered = metadata.wait_for(|it| it.offset.0 > epoch.0 && it.is_caught_up());
        let image = Arc::clone(&registered.await.ok()?.image);
        let reports = missing(&image, self.manager.node_id(), &StoredLogs::new(&self.manager));
        for report in &reports {
            let topic = image.topic_by_id(report.topic).map(|topic| topic.name.as_str());
            tracing::warn!(
                topic,
                partition = report.partition,
                "the log of a replica that was in sync is missing from its directory"
            );
        }
        let mut backoff = Backoff::default();
        while !reports.is_empty() && !self.send(reports.clone(), Vec::new()).await {
            backoff.wait().await;
        }
        Some(())
    }

    /// Keeps reporting the log end offsets of leaderless partitions to the controller.
    pub(super) async fn run(self) {
        let mut metadata = self.manager.metadata.clone();
        let me = self.manager.node_id();
        let mut sent = Vec::new();
        let mut sent_at = Instant::now();
        loop {
            let image = Arc::clone(&metadata.borrow_and_update().image);
            if needing_reports(&image, me).next().is_some() {
                let logs = StoredLogs::new(&self.manager);
                let reports = leaderless(&image, me, &logs);
                if reports != sent || sent_at.elapsed() >= REPEAT {
                    let histories =
                        reports.iter().filter_map(|report| logs.history(&image, report)).collect();
                    if self.send(reports.clone(), histories).await {
                        (sent, sent_at) = (reports, Instant::now());
                    }
                }
            } else if metadata.changed().await.is_err() {
                return;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Sends `reports` to the controller, and returns whether it accepted them.
    async fn send(&self, reports: Vec<LogReport>, histories: Vec<LogHistory>) -> bool {
        let Some(epoch) = self.broker_status.borrow().epoch else { return false };
        let request =
            LogHistory::attach(histories, LogReport::request(self.manager.node_id(), epoch, reports));
        let error = match self.controllers.call(request).await {
            Ok(response) => ResponseError::try_from_code(response.error_code).map(|error| error.to_string()),
            Err(error) => Some(error.to_string()),
        };
        error
            .inspect(|error| tracing::debug!(error, "cannot report logs to the controller; retrying"))
            .is_none()
    }
}
