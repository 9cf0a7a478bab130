//! Measures the replicas of some topics, for `plimsoll log-dirs --advise`.

mod splits;

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use kafka_protocol::protocol::Request;
use serde::{Deserialize, Serialize};
use storage::{DirectoryStatus, PartitionLog, State};
use tiered::{Mode, RemoteLog};
use uuid::Uuid;
use wire::batch::Batches;
use wire::ids::Offset;

use super::to_json;
use crate::api::broker::Broker;
use crate::config::{TopicTiering, is_tiered};
use crate::network::{RequestContext, opaque_message};
use crate::pressure::advice::TOPICS_MAX;
use crate::pressure::advice::superseded::Superseded;
use crate::pressure::advice::usage::{
    CompactionGain, DamagedRange, OpenTransaction, ReplicaUsage, SegmentUsage, SplitQuery,
};
use crate::replica::Partition;

/// The maximum number of bytes that one request reads to estimate how much space compaction would free.
const READ_BYTES_MAX: u64 = 4 << 30;
const CHUNK_BYTES: usize = 1 << 20;
/// Each log takes several short jobs, and on a busy machine each waits longer for a thread than it runs.
const MEASURED_AT_ONCE: usize = 16;

/// A [`UsageQuery`] in JSON.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct UsageRequest(Bytes);

/// A list of [`ReplicaUsage`] or an error message, in JSON.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct UsageResponse(Bytes);

opaque_message!(UsageRequest: 1, UsageResponse: 0);

impl Request for UsageRequest {
    const KEY: i16 = 10_031;
    type Response = UsageResponse;
}

/// Selects the replicas to measure.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct UsageQuery {
    pub(crate) topics: HashSet<String>,
    /// Also measure the topics that have the most segments in these log directories.
    #[serde(default)]
    pub(crate) most_segments_in: Vec<PathBuf>,
    /// The log directories for which to estimate the space that compaction would free, and the limits of splits.
    pub(crate) estimate_in: Vec<PathBuf>,
    /// Maps a partition name, such as `orders-0`, to an offset whose byte position in the log is requested.
    pub(crate) offsets: HashMap<String, i64>,
    /// Further offsets of each partition whose positions are requested.
    #[serde(default)]
    pub(crate) more_offsets: HashMap<String, Vec<i64>>,
    /// Split points to add to the positions. Their partitions are measured too.
    #[serde(default)]
    pub(crate) splits: Vec<SplitQuery>,
    /// Leave out the replicas that do not use tiered storage.
    #[serde(default)]
    pub(crate) is_only_tiered: bool,
}

impl UsageQuery {
    pub(crate) fn request(&self) -> UsageRequest {
        UsageRequest(to_json(self))
    }
}

impl UsageResponse {
    pub(crate) fn read(&self) -> anyhow::Result<Vec<ReplicaUsage>> {
        serde_json::from_slice::<Result<_, String>>(&self.0)?.map_err(anyhow::Error::msg)
    }
}

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: UsageRequest,
) -> UsageResponse {
    let result = match serde_json::from_slice(&request.0) {
        Ok(query) => Ok(measure_all(broker, &query).await),
        Err(error) => Err(format!("invalid request: {error}")),
    };
    UsageResponse(to_json(&result))
}

async fn measure_all(broker: &Broker, query: &UsageQuery) -> Vec<ReplicaUsage> {
    let directories = broker.logs.directories();
    let mut replicas = Vec::new();
    let mut budget_bytes = READ_BYTES_MAX;
    let mut logs = broker.logs.partitions();
    let mut topics = query.topics.clone();
    for directory in directories.iter().filter(|directory| query.most_segments_in.contains(&directory.path)) {
        topics.extend(with_most_segments(logs.iter().filter(|log| Some(log.directory()) == directory.id)));
    }
    let split: HashSet<_> = query.splits.iter().map(|split| split.partition.as_str()).collect();
    logs.retain(|log| {
        let name = log.topic_partition();
        topics.contains(name.topic.as_str())
            || (!split.is_empty() && split.contains(name.to_string().as_str()))
    });
    if query.is_only_tiered {
        logs.retain(|log| remote_log(broker, log).is_some());
    }
    logs.sort_by_key(PartitionLog::size_bytes);
    let directories = &directories;
    let measuring = stream::iter(logs).map(|log| async move {
        let directory = directories.iter().find(|it| it.id == Some(log.directory()))?;
        let replica = log.unless_stalled(measure(broker, &log, directory, query)).await.ok()??;
        Some((log, directory, replica))
    });
    let measured: Vec<_> = measuring.buffered(MEASURED_AT_ONCE).collect().await;
    for (log, directory, mut replica) in measured.into_iter().flatten() {
        if replica.compacts && broker.config.log_cleaner_enable && query.estimate_in.contains(&directory.path)
        {
            // Exclude the active segment, which is compacted only when the directory is saturated (full).
            let closed = replica.segments.iter().rev().nth(1).map_or(0, |segment| segment.next_offset);
            let end = Offset(if directory.state == State::Saturated { i64::MAX } else { closed });
            let estimate = async {
                let end = end.min(lag_start(&log, &replica).await);
                estimate_compaction(&log, end, &mut replica.segments, &mut budget_bytes).await
            };
            replica.compaction = log.unless_stalled(estimate).await.ok().flatten();
        }
        replicas.push(replica);
    }
    replicas
}

fn replica_of(broker: &Broker, log: &PartitionLog) -> Option<Arc<Partition>> {
    let name = log.topic_partition();
    broker.replicas.find(name.topic.as_str(), Uuid::nil(), name.partition).ok()
}

fn remote_log(broker: &Broker, log: &PartitionLog) -> Option<Arc<RemoteLog>> {
    broker.replicas.remote_copies(replica_of(broker, log)?.as_ref())
}

/// The base offset of the first segment that `min.compaction.lag.ms` keeps from compaction.
async fn lag_start(log: &PartitionLog, replica: &ReplicaUsage) -> Offset {
    let lag_ms = log.config().map_or(0, |config| config.min_compaction_lag_ms);
    if lag_ms == 0 {
        return Offset(i64::MAX);
    }
    let first_recent = match log.offset_for_timestamp(storage::now_ms().saturating_sub(lag_ms).max(0)).await {
        Ok(Some(found)) => found.offset.0,
        Ok(None) => return Offset(i64::MAX),
        Err(_) => 0,
    };
    let ends = replica.segments.iter().map(|segment| segment.next_offset);
    Offset(ends.take_while(|end| *end <= first_recent).last().unwrap_or(0))
}

fn with_most_segments<'a>(logs: impl Iterator<Item = &'a PartitionLog>) -> Vec<String> {
    let mut counts = HashMap::<_, usize>::new();
    for log in logs.filter(|log| !log.topic_partition().topic.is_internal()) {
        *counts.entry(&log.topic_partition().topic).or_default() += log.segment_count();
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(topic, count)| (Reverse(*count), *topic));
    counts.into_iter().take(TOPICS_MAX).map(|(topic, _)| topic.to_string()).collect()
}

async fn open_transaction(broker: &Broker, log: &PartitionLog) -> Option<OpenTransaction> {
    let age_s = log.open_transaction_age()?.as_secs();
    let producers = log.active_producers().await.ok()?;
    let (first_offset, id) =
        producers.iter().filter_map(|(id, it)| Some((it.transaction_start?, *id))).min()?;
    let is_withdrawn = replica_of(broker, log).is_some_and(|replica| replica.is_impaired());
    Some(OpenTransaction { producer_id: id.0, first_offset: first_offset.0, age_s, is_withdrawn })
}

/// Measures a replica's disk usage. A log that cannot be measured is omitted, because commands to free its space
/// would fail too.
async fn measure(
    broker: &Broker,
    log: &PartitionLog,
    directory: &DirectoryStatus,
    query: &UsageQuery,
) -> Option<ReplicaUsage> {
    let name = log.topic_partition();
    let config = log.config()?;
    let usage = log.usage().await.ok()?;

    let expired_end = if directory.state == State::Online { log.expired_end().await.ok() } else { None };
    let segments = usage.segments.iter().map(|segment| SegmentUsage {
        next_offset: segment.offsets.end.0,
        size_bytes: segment.size_bytes,
        disk_bytes: segment.disk_bytes,
        inodes: segment.inodes,
        is_removed: segment.is_removed,
        is_expired: expired_end.is_some_and(|end| segment.offsets.start < end),
        kept_bytes_max: None,
        superseded_bytes: None,
    });
    let damage = log.damage().into_iter().map(|damage| DamagedRange {
        first_offset: damage.offsets.start.0,
        end_offset: damage.offsets.end.0,
        is_unrepairable: damage.is_unrepairable,
        has_room: None,
    });

    let is_tiered = is_tiered(&broker.image(), &name.topic);
    let mut replica = ReplicaUsage {
        broker: broker.node_id.0,
        directory: directory.path.clone(),
        topic: name.topic.to_string(),
        partition: name.partition,
        deletes: config.delete,
        compacts: config.compact,
        has_compaction_lag: config.min_compaction_lag_ms > 0,
        can_tier: broker.tiering.is_some() && !config.compact && !is_tiered,
        start_offset: log.start_offset().0,
        high_watermark: log.high_watermark().0,
        segments: segments.collect(),
        other_bytes: usage.other_bytes,
        positions: Vec::new(),
        compaction: None,
        other_inodes: usage.other_inodes,
        split_bytes_max: log.split_bytes_max().await.ok(),
        is_cleaner_off: !broker.config.log_cleaner_enable,
        is_tiered,
        damage: damage.collect(),
        open_transaction: open_transaction(broker, log).await,
        is_uploading: broker.tiering.is_some()
            && TopicTiering::mode(&broker.image(), &name.topic) == Mode::Copy,
        local_start_offset: Some(log.local_start_offset().0),
        remote_bytes: remote_log(broker, log)
            .filter(|it| it.copied_end().is_some())
            .map(|it| it.status().size_bytes),
        segment_bytes: Some(config.segment_bytes),
    };
    splits::measure(log, query, directory.state, &mut replica).await;
    Some(replica)
}

/// Estimates the space that compaction would free, also for each of `segments`. Reads the intact records below `end`
/// and the last stable offset, up to the read budget.
async fn estimate_compaction(
    log: &PartitionLog,
    end: Offset,
    segments: &mut [SegmentUsage],
    budget_bytes: &mut u64,
) -> Option<CompactionGain> {
    let mut next = log.local_start_offset();
    let end = end.min(log.last_stable_offset());
    let mut superseded = Superseded::new(segments.iter().map(|segment| segment.next_offset).collect());
    while next < end && *budget_bytes > 0 {
        let Ok(records) = log.read(next, CHUNK_BYTES, end, true).await else {
            next = log.damage().into_iter().find(|damage| damage.offsets.contains(&next))?.offsets.end;
            continue;
        };
        next = if records.end_offset() > next { records.end_offset() } else { end };
        let batches = records.into_bytes();
        *budget_bytes = budget_bytes.saturating_sub(batches.len() as u64);
        // Decompress on a blocking thread, to avoid stalling the async runtime.
        let add = move || {
            Batches::new(batches).map_while(Result::ok).for_each(|batch| superseded.add(&batch));
            superseded
        };
        superseded = tokio::task::spawn_blocking(add).await.ok()?;
    }
    Some(superseded.finish(segments, next.0..end.0))
}
