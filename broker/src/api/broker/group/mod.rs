//! The requests of consumer groups.

pub(super) mod consumer_describe;
pub(super) mod consumer_heartbeat;
pub(super) mod delete;
pub(super) mod describe;
pub(super) mod heartbeat;
pub(super) mod join;
pub(super) mod leave;
pub(super) mod list;
pub(super) mod offset_commit;
pub(super) mod offset_delete;
pub(super) mod offset_fetch;
pub(super) mod streams_describe;
pub(super) mod streams_description;
pub(super) mod streams_heartbeat;
pub(super) mod sync;

use std::collections::BTreeSet;
use std::time::Duration;

use coordinator::group::{Client, CommittedOffset, StreamsError};
use coordinator::journal::{Millis, owned_text};
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::ids::{LeaderEpoch, Offset, TopicId, TopicName, TopicPartition};

use crate::api::broker::Broker;
use crate::network::RequestContext;

/// The client id and host of a group member, in Kafka's format.
pub(super) fn client(context: &RequestContext) -> Client {
    let host = StrBytes::from_string(format!("/{}", context.peer.ip().to_canonical()));
    Client { id: context.client_id.clone().unwrap_or_default(), host }
}

/// The name of the topic that has this id.
pub(super) fn topic_name(broker: &Broker, id: TopicId) -> Option<TopicName> {
    Some(broker.metadata.borrow().image.topic_by_id(id)?.name.clone())
}

pub(super) fn error_code(outcome: Result<(), ResponseError>) -> i16 {
    outcome.map_or_else(|error| error.code(), |()| 0)
}

/// A group's `authorized_operations` bit field without an authorizer: READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS and
/// ALTER_CONFIGS. `i32::MIN` if the client did not request it.
pub(super) fn authorized_operations(is_requested: bool) -> i32 {
    if is_requested { 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11 } else { i32::MIN }
}

/// The maximum number of repeated ids that are answered in one request. It keeps a small request from producing a
/// huge response.
const REPEATS_MAX: usize = 16;

/// A filter that accepts the first occurrence of each id, and a limited number of duplicates.
pub(super) fn limit_repeats<T: Ord + Clone>() -> impl FnMut(&T) -> bool {
    let mut seen = BTreeSet::new();
    let mut repeats = 0;
    move |id| {
        let is_new = seen.insert(id.clone());
        repeats += usize::from(!is_new);
        is_new || repeats <= REPEATS_MAX
    }
}

/// Waits up to `offsets.commit.timeout.ms` for a coordinator write. As in Kafka, a write that times out may still
/// take effect later.
pub(super) async fn await_write<T>(
    broker: &Broker,
    write: impl Future<Output = Result<T, ResponseError>>,
) -> Result<T, ResponseError> {
    let timeout = Duration::from_millis(broker.config.groups.offsets_commit_timeout_ms.unsigned_abs().into());
    tokio::time::timeout(timeout, write).await.map_err(|_| ResponseError::CoordinatorNotAvailable)?
}

/// Refuses the requests of streams groups until the cluster has enabled them.
fn require_streams_groups(broker: &Broker) -> Result<(), StreamsError> {
    let message = "Streams groups need the feature level streams.version=1.";
    let is_enabled = broker.metadata.borrow().image.feature("streams.version") >= 1;
    if is_enabled { Ok(()) } else { Err(StreamsError::new(ResponseError::UnsupportedVersion, message)) }
}

pub(super) fn require_group_id(group_id: &str) -> Result<(), ResponseError> {
    if group_id.is_empty() { Err(ResponseError::InvalidGroupId) } else { Ok(()) }
}

fn partition_exists(broker: &Broker, topic: &str, partition: i32) -> bool {
    broker.metadata.borrow().image.topic(topic).is_some_and(|topic| topic.partitions.contains_key(&partition))
}

/// One partition's offset in a commit request.
pub(super) struct GivenOffset {
    pub(super) partition: i32,
    pub(super) offset: Offset,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) metadata: Option<StrBytes>,
}

/// A partition, and whether its offset can be committed.
type Checked = (i32, Result<(), ResponseError>);

/// The offsets of an OffsetCommit or TxnOffsetCommit, and each partition's validation result. `T` is the
/// topic's name or id in the request.
pub(super) struct Committing<'a, T> {
    broker: &'a Broker,
    now: Millis,
    expires_at: Option<Millis>,
    offsets: Vec<(TopicPartition, CommittedOffset)>,
    topics: Vec<(T, Vec<Checked>)>,
}

impl<'a, T> Committing<'a, T> {
    /// Starts an empty offset commit. A `retention_time_ms` of -1 means the broker's configured offset retention.
    pub(super) fn new(broker: &'a Broker, retention_time_ms: i64) -> Self {
        let now = storage::now_ms();
        let expires_at = (retention_time_ms != -1).then(|| now.saturating_add(retention_time_ms));
        Self { broker, now, expires_at, offsets: Vec::new(), topics: Vec::new() }
    }

    /// Adds a topic's offsets. The name is `None` for an unknown topic id.
    pub(super) fn add(
        &mut self,
        topic: T,
        name: Option<&TopicName>,
        offsets: impl Iterator<Item = GivenOffset>,
    ) {
        let check = |given: GivenOffset| {
            let name = name.ok_or(ResponseError::UnknownTopicId);
            (given.partition, name.and_then(|name| self.check(name, &given)))
        };
        let added: Vec<_> = offsets.map(check).collect();
        if !added.is_empty() {
            self.topics.push((topic, added));
        }
    }

    /// Accepts an offset, unless its partition does not exist or its metadata is too long.
    fn check(&mut self, topic: &TopicName, given: &GivenOffset) -> Result<(), ResponseError> {
        let partition = given.partition;
        if !partition_exists(self.broker, topic.as_str(), partition) {
            return Err(ResponseError::UnknownTopicOrPartition);
        }
        let metadata = given.metadata.as_ref().map(owned_text).unwrap_or_default();
        if metadata.encode_utf16().count() > self.broker.coordinators.group_config().offset_metadata_max_bytes
        {
            return Err(ResponseError::OffsetMetadataTooLarge);
        }
        let committed = CommittedOffset {
            offset: given.offset,
            leader_epoch: given.leader_epoch,
            metadata,
            committed_at: self.now,
            expires_at: self.expires_at,
        };
        self.offsets.push((TopicPartition { topic: topic.clone(), partition }, committed));
        Ok(())
    }

    /// The offsets that can be committed.
    pub(super) fn take_offsets(&mut self) -> Vec<(TopicPartition, CommittedOffset)> {
        std::mem::take(&mut self.offsets)
    }

    /// Each topic with its partitions' error codes, given the result of the commit.
    pub(super) fn responses(
        self,
        committed: Result<(), ResponseError>,
    ) -> impl Iterator<Item = (T, Vec<(i32, i16)>)> {
        let code = move |(partition, added): Checked| {
            // As in Kafka, a topic error takes precedence over a group error, and a group error over
            // OFFSET_METADATA_TOO_LARGE.
            let is_too_large = added == Err(ResponseError::OffsetMetadataTooLarge);
            (partition, error_code(if is_too_large { committed.and(added) } else { added.and(committed) }))
        };
        self.topics.into_iter().map(move |(topic, added)| (topic, added.into_iter().map(code).collect()))
    }
}
