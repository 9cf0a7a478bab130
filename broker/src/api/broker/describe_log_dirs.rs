//! `DescribeLogDirs`: reports the size of each log directory and of its replicas. Saturated (full) directories are
//! included, because an operator needs to see what is using the space.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use storage::{DirectoryStatus, PartitionLog, State};
use wire::ids::{DirectoryId, TopicName};
use wire::messages::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult,
    DescribeLogDirsTopic,
};

use crate::api::broker::Broker;
use crate::network::RequestContext;

/// The partitions that are asked for; `None` for all.
type Requested = Option<HashMap<TopicName, HashSet<i32>>>;

struct Described {
    log: PartitionLog,
    lag: i64,
    /// Whether it is a future log, the target of a move between directories.
    is_future: bool,
}

pub(super) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let requested: Requested = request.topics.map(|topics| {
        topics.into_iter().map(|topic| (topic.topic, topic.partitions.into_iter().collect())).collect()
    });
    let mut logs: HashMap<DirectoryId, Vec<Described>> = HashMap::new();
    // A replica's move between log directories may complete while this runs. List the future logs before the current
    // ones, and call `log.directory()` only once, so that the response shows the move as either in progress or
    // finished, never as failed.
    let futures: HashMap<_, _> =
        broker.logs.futures().into_iter().map(|log| (log.topic_partition().clone(), log)).collect();
    for log in broker.logs.partitions().into_iter().filter(|log| is_requested(&requested, log)) {
        let directory = log.directory();
        if let Some(future) = futures.get(log.topic_partition()).filter(|it| it.directory() != directory) {
            let lag = (log.end_offset().0 - future.end_offset().0).max(0);
            logs.entry(future.directory()).or_default().push(Described {
                log: future.clone(),
                lag,
                is_future: true,
            });
        }
        let lag = (log.high_watermark().0 - log.end_offset().0).max(0);
        logs.entry(directory).or_default().push(Described { log, lag, is_future: false });
    }
    let describe = |directory: DirectoryStatus| {
        let logs = directory.id.and_then(|id| logs.remove(&id)).unwrap_or_default();
        describe(directory, logs)
    };
    let results = broker.logs.directories().into_iter().map(describe).collect();
    DescribeLogDirsResponse { results, ..DescribeLogDirsResponse::default() }
}

fn is_requested(requested: &Requested, log: &PartitionLog) -> bool {
    let partition = log.topic_partition();
    requested.as_ref().is_none_or(|requested| {
        requested.get(&partition.topic).is_some_and(|indexes| indexes.contains(&partition.partition))
    })
}

fn describe(directory: DirectoryStatus, logs: Vec<Described>) -> DescribeLogDirsResult {
    let result = DescribeLogDirsResult {
        log_dir: directory.path.display().to_string(),
        is_cordoned: directory.cordoned.unwrap_or_default(),
        ..DescribeLogDirsResult::default()
    };
    if directory.stalled || matches!(directory.state, State::Offline | State::Detached) {
        return DescribeLogDirsResult { error_code: ResponseError::KafkaStorageError.code(), ..result };
    }
    let mut topics: BTreeMap<TopicName, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for Described { log, lag, is_future } in logs {
        let partition = DescribeLogDirsPartition {
            partition_index: log.topic_partition().partition,
            partition_size: i64::try_from(log.size_bytes()).unwrap_or(i64::MAX),
            offset_lag: lag,
            is_future_key: is_future,
        };
        topics.entry(log.topic_partition().topic.clone()).or_default().push(partition);
    }
    DescribeLogDirsResult {
        topics: topics
            .into_iter()
            .map(|(name, partitions)| DescribeLogDirsTopic { name, partitions })
            .collect(),
        total_bytes: i64::try_from(directory.total_bytes).unwrap_or(i64::MAX),
        usable_bytes: i64::try_from(directory.usable_bytes).unwrap_or(i64::MAX),
        ..result
    }
}
