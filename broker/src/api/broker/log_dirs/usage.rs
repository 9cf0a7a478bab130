//! Measures the replicas of some topics, for `plimsoll log-dirs --advise`.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use serde::{Deserialize, Serialize};
use storage::{DirectoryStatus, PartitionLog, State};
use wire::batch::Batches;
use wire::client::{CallError, Client};
use wire::ids::Offset;

use super::to_json;
use crate::api::broker::Broker;
use crate::config::is_tiered;
use crate::network::{RequestContext, opaque_message};
use crate::pressure::advice::TOPICS_MAX;
use crate::pressure::advice::superseded::Superseded;
use crate::pressure::advice::usage::{
    CompactionGain, DamagedRange, OpenTransaction, ReplicaUsage, SegmentUsage,
};

/// The maximum number of bytes that one request reads to estimate how much space compaction would free.
const READ_BYTES_MAX: u64 = 4 << 30;
const CHUNK_BYTES: usize = 1 << 20;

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
    /// The log directories for which to estimate the space that compaction would free.
    pub(crate) estimate_in: Vec<PathBuf>,
    /// Maps a partition name, such as `orders-0`, to an offset whose byte position in the log is requested.
    pub(crate) offsets: HashMap<String, i64>,
}

impl UsageQuery {
    /// Sends the query. Returns `None` if the broker lacks this API, as Apache Kafka and earlier Plimsoll releases
    /// do.
    pub(crate) async fn send(&self, client: &Client) -> anyhow::Result<Option<Vec<ReplicaUsage>>> {
        match client.call(UsageRequest(to_json(self))).await {
            Err(CallError::Unsupported { .. }) => Ok(None),
            response => {
                serde_json::from_slice::<Result<_, String>>(&response?.0)?.map_err(anyhow::Error::msg)
            }
        }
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
    logs.retain(|log| topics.contains(log.topic_partition().topic.as_str()));
    logs.sort_by_key(PartitionLog::size_bytes);
    for log in logs {
        let Some(directory) = directories.iter().find(|it| it.id == Some(log.directory())) else { continue };
        let Some(mut replica) = measure(broker, &log, directory, query).await else { continue };
        if replica.compacts && broker.config.log_cleaner_enable && query.estimate_in.contains(&directory.path)
        {
            // Exclude the active segment, which is compacted only when the directory is saturated (full).
            let closed = replica.segments.iter().rev().nth(1).map_or(0, |segment| segment.next_offset);
            let end = Offset(if directory.state == State::Saturated { i64::MAX } else { closed });
            replica.compaction = estimate_compaction(&log, end, &mut budget_bytes).await;
        }
        replicas.push(replica);
    }
    replicas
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

async fn open_transaction(log: &PartitionLog) -> Option<OpenTransaction> {
    let age_s = log.open_transaction_age()?.as_secs();
    let producers = log.active_producers().await.ok()?;
    let (first_offset, id) =
        producers.iter().filter_map(|(id, it)| Some((it.transaction_start?, *id))).min()?;
    Some(OpenTransaction { producer_id: id.0, first_offset: first_offset.0, age_s })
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

    let mut positions = Vec::new();
    for offset in query
        .offsets
        .get(&name.to_string())
        .map(|offset| [*offset, log.high_watermark().0])
        .into_iter()
        .flatten()
    {
        positions.extend(log.position_of(Offset(offset)).await.ok().map(|position| (offset, position)));
    }

    let segments = usage.segments.iter().map(|segment| SegmentUsage {
        next_offset: segment.offsets.end.0,
        size_bytes: segment.size_bytes,
        disk_bytes: segment.disk_bytes,
        inodes: segment.inodes,
        is_removed: segment.is_removed,
    });
    let damage = log.damage().into_iter().map(|damage| DamagedRange {
        first_offset: damage.offsets.start.0,
        end_offset: damage.offsets.end.0,
        is_unrepairable: damage.is_unrepairable,
    });

    let is_tiered = is_tiered(&broker.image(), &name.topic);
    Some(ReplicaUsage {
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
        positions,
        compaction: None,
        other_inodes: usage.other_inodes,
        split_bytes_max: log.split_bytes_max().await.ok(),
        is_cleaner_off: !broker.config.log_cleaner_enable,
        is_tiered,
        damage: damage.collect(),
        open_transaction: open_transaction(log).await,
    })
}

/// Estimates the space that compaction would free. Reads the intact records below `end` and the last stable
/// offset, up to the read budget.
async fn estimate_compaction(
    log: &PartitionLog,
    end: Offset,
    budget_bytes: &mut u64,
) -> Option<CompactionGain> {
    let mut next = log.local_start_offset();
    let end = end.min(log.last_stable_offset());
    let mut superseded = Superseded::default();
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
    Some(CompactionGain { bytes: superseded.bytes(), is_lower_bound: next < end })
}
