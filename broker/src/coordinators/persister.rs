//! Client of the share coordinator.

use std::sync::Arc;
use std::time::Duration;

use coordinator::share::{DeliveryChange, coordinator_key};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode as _;
use kafka_protocol::messages::{
    self, DeleteShareGroupStateRequest, FindCoordinatorRequest, InitializeShareGroupStateRequest,
    ReadShareGroupStateRequest, delete_share_group_state_request, initialize_share_group_state_request,
    read_share_group_state_request, read_share_group_state_response, read_share_group_state_summary_request,
};
use kafka_protocol::protocol::{Request, StrBytes};
use tokio::sync::watch;
use tokio::time::Instant;
use wire::ids::{BrokerId, LeaderEpoch, Offset, TopicId};
use wire::messages::{
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse, StateSummary,
    WriteShareGroupStateRequest, WriteShareGroupStateResponse, WriteStatePartition, WriteStateTopic,
};
use wire::records::share_state::{SharePartitionKey, StateBatch};

use super::peers::Peers;
use crate::coordinators::internal_topics::SHARE_STATE_TOPIC;
use crate::lifecycle::Metadata;
use crate::network::Backoff;

/// The time for which a request is retried while its coordinator is unavailable.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum number of in-flight share state requests per group operation. Without a limit, requests would wait in
/// a queue until they timed out.
const IN_FLIGHT_MAX: usize = 256;

/// FindCoordinator's key type for a share partition.
const SHARE_PARTITION: i8 = 2;

/// A Plimsoll-specific tagged field of ReadShareGroupState, which asks the coordinator to return a unique fencing
/// token in place of the state epoch. State epochs start over when a group is deleted and recreated, so they cannot
/// stop a leader from writing the old group's progress into the new one. Coordinators that do not know the tag ignore
/// it.
pub(crate) const WRITE_TOKEN_TAG: i32 = 10_932;

/// The persisted state of a share partition.
#[derive(Clone, Debug)]
pub(crate) struct PersistedState {
    /// The fencing value that writes must carry: the state epoch, or the token requested with `WRITE_TOKEN_TAG`. It
    /// changes when the state is reinitialized.
    pub(crate) state_epoch: i32,
    /// The share-partition start offset; `None` if the partition's leader has yet to choose it.
    pub(crate) start: Option<Offset>,
    pub(crate) batches: Vec<StateBatch>,
}

/// Extracts the error code from a share coordinator's response for a single partition.
trait Outcome {
    fn error_code(&self) -> Option<i16>;
}

macro_rules! outcomes {
    ($($response:ty),*) => {$(
        impl Outcome for $response {
            fn error_code(&self) -> Option<i16> {
                self.results.first()?.partitions.first().map(|result| result.error_code)
            }
        }
    )*};
}

outcomes! {
    messages::InitializeShareGroupStateResponse, messages::ReadShareGroupStateResponse,
    messages::WriteShareGroupStateResponse, messages::DeleteShareGroupStateResponse,
    ReadShareGroupStateSummaryResponse
}

impl Outcome for WriteShareGroupStateResponse {
    fn error_code(&self) -> Option<i16> {
        self.0.error_code()
    }
}

/// Sends share state requests to each share partition's coordinator.
#[derive(Debug)]
pub(crate) struct Persister {
    me: BrokerId,
    peers: Arc<Peers>,
    metadata: watch::Receiver<Metadata>,
}

impl Persister {
    pub(super) fn new(me: BrokerId, peers: Arc<Peers>, metadata: watch::Receiver<Metadata>) -> Self {
        Self { me, peers, metadata }
    }

    /// Initializes a group's share partitions. A start offset of -1 leaves the choice to the partition's
    /// leader.
    pub(crate) async fn initialize(
        &self,
        group_id: &StrBytes,
        state_epoch: i32,
        partitions: &[(TopicId, i32, Offset)],
    ) -> Result<(), ResponseError> {
        use initialize_share_group_state_request::{InitializeStateData, PartitionData};
        let each = partitions.iter().map(async |(topic_id, partition, start)| {
            let requested = PartitionData::default()
                .with_partition(*partition)
                .with_state_epoch(state_epoch)
                .with_start_offset(start.0);
            let topic =
                InitializeStateData::default().with_topic_id(topic_id.0).with_partitions(vec![requested]);
            let request = InitializeShareGroupStateRequest::default()
                .with_group_id(group_id.clone())
                .with_topics(vec![topic]);
            let key = key(group_id, *topic_id, *partition);
            self.call(&key, request).await
        });
        run_all(each.collect()).await
    }

    /// Deletes the state of a group's share partitions.
    pub(crate) async fn forget(
        &self,
        group_id: &StrBytes,
        partitions: &[(TopicId, i32)],
    ) -> Result<(), ResponseError> {
        use delete_share_group_state_request::{DeleteStateData, PartitionData};
        let each = partitions.iter().map(async |(topic_id, partition)| {
            let requested = PartitionData::default().with_partition(*partition);
            let topic = DeleteStateData::default().with_topic_id(topic_id.0).with_partitions(vec![requested]);
            let request = DeleteShareGroupStateRequest::default()
                .with_group_id(group_id.clone())
                .with_topics(vec![topic]);
            self.call(&key(group_id, *topic_id, *partition), request).await
        });
        run_all(each.collect()).await
    }

    /// Sends ReadShareGroupState for a partition leader. The request also fences leaders with an older epoch.
    pub(crate) async fn read(
        &self,
        key: &SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> Result<PersistedState, ResponseError> {
        use read_share_group_state_request::{PartitionData, ReadStateData};
        let requested =
            PartitionData::default().with_partition(key.partition).with_leader_epoch(leader_epoch.0);
        let topic = ReadStateData::default().with_topic_id(key.topic_id.0).with_partitions(vec![requested]);
        let request = ReadShareGroupStateRequest::default()
            .with_group_id(key.group_id.clone())
            .with_topics(vec![topic])
            .with_unknown_tagged_field(WRITE_TOKEN_TAG, bytes::Bytes::new());
        let results = self.call(key, request).await?.results.into_iter().flat_map(|topic| topic.partitions);
        let read = results.into_iter().next().ok_or(ResponseError::UnknownServerError)?;
        let batch = |batch: read_share_group_state_response::StateBatch| StateBatch {
            first_offset: Offset(batch.first_offset),
            last_offset: Offset(batch.last_offset),
            delivery_state: batch.delivery_state,
            delivery_count: batch.delivery_count,
        };
        Ok(PersistedState {
            state_epoch: read.state_epoch,
            start: Some(Offset(read.start_offset)).filter(|start| start.0 >= 0),
            batches: read.state_batches.into_iter().map(batch).collect(),
        })
    }

    /// Persists a change of delivery states.
    pub(crate) async fn write(
        &self,
        key: &SharePartitionKey,
        (state_epoch, leader_epoch): (i32, LeaderEpoch),
        change: DeliveryChange,
        delivery_complete_count: i32,
    ) -> Result<(), ResponseError> {
        let partition = WriteStatePartition {
            partition: key.partition,
            state_epoch,
            leader_epoch,
            start_offset: change.start,
            delivery_complete_count,
            state_batches: change.batches,
        };
        let topic = WriteStateTopic { topic_id: key.topic_id, partitions: vec![partition] };
        let request = WriteShareGroupStateRequest { group_id: key.group_id.clone(), topics: vec![topic] };
        self.call(key, request).await.map(|_| ())
    }

    /// Reads the summary of a share partition's state.
    pub(crate) async fn summary(&self, key: &SharePartitionKey) -> Result<StateSummary, ResponseError> {
        use read_share_group_state_summary_request::{PartitionData, ReadStateSummaryData};
        let requested = PartitionData::default().with_partition(key.partition).with_leader_epoch(-1);
        let topic =
            ReadStateSummaryData::default().with_topic_id(key.topic_id.0).with_partitions(vec![requested]);
        let request = messages::ReadShareGroupStateSummaryRequest::default()
            .with_group_id(key.group_id.clone())
            .with_topics(vec![topic]);
        let response = self.call(key, ReadShareGroupStateSummaryRequest(request)).await?;
        response
            .results
            .into_iter()
            .flat_map(|topic| topic.partitions)
            .next()
            .ok_or(ResponseError::UnknownServerError)
    }

    /// Sends a request to the share partition's coordinator, and retries while it is moving or loading.
    async fn call<R: Request<Response: Outcome> + Clone>(
        &self,
        key: &SharePartitionKey,
        request: R,
    ) -> Result<R::Response, ResponseError> {
        let until = Instant::now() + WAIT_TIMEOUT;
        let mut backoff = Backoff::default();
        loop {
            let result = match self.locate(key).await {
                Some(broker) => {
                    let answered =
                        tokio::time::timeout_at(until, self.peers.call(broker, request.clone())).await;
                    answered.map_err(|_| ResponseError::CoordinatorNotAvailable)?
                }
                None => Err(super::peers::PeerError::Unknown(BrokerId::NONE)),
            };
            let error = match result {
                Ok(response) => match response.error_code().map(|code| code.err()) {
                    Some(None) => return Ok(response),
                    Some(Some(error)) => error,
                    None => ResponseError::UnknownServerError,
                },
                Err(error) => {
                    tracing::debug!(group = %key.group_id, %error, "no response from the share coordinator");
                    ResponseError::CoordinatorNotAvailable
                }
            };
            let is_retriable = matches!(
                error,
                ResponseError::NotCoordinator
                    | ResponseError::CoordinatorNotAvailable
                    | ResponseError::CoordinatorLoadInProgress
            );
            if !is_retriable || Instant::now() >= until {
                return Err(error);
            }
            backoff.wait().await;
        }
    }

    /// Finds a share partition's coordinator. If `__share_group_state` is missing, sends FindCoordinator to create
    /// it.
    async fn locate(&self, key: &SharePartitionKey) -> Option<BrokerId> {
        let key = coordinator_key(key);
        let known = {
            let metadata = self.metadata.borrow();
            metadata.image.topic(SHARE_STATE_TOPIC).map(|topic| {
                let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
                topic.partitions.get(&coordinator::partition_of(&key, count))?.leader
            })
        };
        if let Some(leader) = known {
            return leader;
        }
        let request = FindCoordinatorRequest::default()
            .with_key_type(SHARE_PARTITION)
            .with_coordinator_keys(vec![StrBytes::from_string(key)]);
        let found = self.peers.call(self.me, request).await.ok()?.coordinators.into_iter().next()?;
        (found.error_code == 0).then_some(BrokerId(found.node_id.0))
    }
}

/// Sends the requests, and stops at the first error.
async fn run_all<T>(
    requests: Vec<impl Future<Output = Result<T, ResponseError>>>,
) -> Result<(), ResponseError> {
    let mut responses = stream::iter(requests).buffer_unordered(IN_FLIGHT_MAX);
    while responses.try_next().await?.is_some() {}
    Ok(())
}

fn key(group_id: &StrBytes, topic_id: TopicId, partition: i32) -> SharePartitionKey {
    SharePartitionKey { group_id: group_id.clone(), topic_id, partition }
}
