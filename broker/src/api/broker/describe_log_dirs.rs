//! DescribeLogDirs: how full each log directory is, and with what. A full one is described like any other:
//! who frees its space has to know what takes it.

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
type Asked = Option<HashMap<TopicName, HashSet<i32>>>;

struct Described {
    log: PartitionLog,
    lag: i64,
    /// Whether it is the copy that will take a moving replica's place.
    is_future: bool,
}

pub(super) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let asked: Asked = request.topics.map(|topics| {
        topics.into_iter().map(|topic| (topic.topic, topic.partitions.into_iter().collect())).collect()
    });
    let mut logs: HashMap<DirectoryId, Vec<Described>> = HashMap::new();
    let (current, futures) = (broker.logs.partitions(), broker.logs.futures());
    let current = current.into_iter().map(|log| (log.high_watermark().0 - log.end_offset().0, log, false));
    let futures = futures.into_iter().filter_map(|log| {
        let moving = broker.logs.get(log.topic_partition());
        // A copy that has just taken its replica's place is no future any more.
        let has_moved = moving.as_ref().is_some_and(|moving| moving.directory() == log.directory());
        (!has_moved)
            .then(|| (moving.map_or(0, |moving| moving.end_offset().0 - log.end_offset().0), log, true))
    });
    for (lag, log, is_future) in current.chain(futures).filter(|(_, log, _)| is_asked(&asked, log)) {
        logs.entry(log.directory()).or_default().push(Described { log, lag: lag.max(0), is_future });
    }
    let describe = |directory: DirectoryStatus| {
        let logs = directory.id.and_then(|id| logs.remove(&id)).unwrap_or_default();
        describe(directory, logs)
    };
    let results = broker.logs.directories().into_iter().map(describe).collect();
    DescribeLogDirsResponse { results, ..DescribeLogDirsResponse::default() }
}

fn is_asked(asked: &Asked, log: &PartitionLog) -> bool {
    let partition = log.topic_partition();
    asked.as_ref().is_none_or(|asked| {
        asked.get(&partition.topic).is_some_and(|indexes| indexes.contains(&partition.partition))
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
