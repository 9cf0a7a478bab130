//! Replicates `__cluster_metadata` from the active controller, using Kafka's Fetch and FetchSnapshot requests.

mod attempts;
mod history;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::{NodeEndpoint, PartitionData};
use kafka_protocol::messages::fetch_snapshot_request::{PartitionSnapshot, SnapshotId, TopicSnapshot};
use kafka_protocol::messages::{FetchRequest, FetchResponse, FetchSnapshotRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use tokio::sync::watch;
use uuid::Uuid;
use wire::client::{CallError, Client};
use wire::ids::{BrokerId, LeaderEpoch, Offset};

use super::controllers::{ActiveController, ControllerError};
use super::forwarded_versions::ForwardedVersions;
use super::identity::Identity;
use super::replay::{Position, Replay, ReplayError};
use crate::network::Connector;
use attempts::Attempts;
use history::Anchor;

const TOPIC: &str = "__cluster_metadata";
const TOPIC_ID: Uuid = Uuid::from_u128(1);
/// The maximum wait of a metadata fetch.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// The timeout after which the fetcher tries another controller.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
const FETCH_BYTES: i32 = 8 << 20;
/// The delay between attempts while no controller leads.
const BACKOFF: Duration = Duration::from_millis(50);
/// The delay after an authorization failure. It is long because both the broker and the controller log every
/// failure.
const UNAUTHORIZED_BACKOFF: Duration = Duration::from_secs(1);

/// The metadata as far as this broker has applied it.
#[derive(Clone, Debug, Default)]
pub struct Metadata {
    /// The metadata image.
    pub image: Arc<MetadataImage>,
    /// The next offset of the metadata log; 0 before the first fetch.
    pub offset: Offset,
    /// The metadata log's high watermark, as of the last fetch.
    pub committed: Offset,
}

impl Metadata {
    /// Whether the image has all that was committed at the last fetch. False before the first one.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.offset > Offset(0) && self.offset >= self.committed
    }
}

#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error("the connection to the controller failed: {0}")]
    Call(#[from] CallError),
    #[error("the request to the controller timed out")]
    Timeout,
    #[error("the controller responded with {0}")]
    Refused(ResponseError),
    #[error("the controller's response lacks the metadata partition")]
    Empty,
    #[error(transparent)]
    Replay(#[from] ReplayError),
    /// The controller's leader epoch is newer than the one in the request, so the fetch must be retried.
    #[error("the controller's epoch has changed")]
    NewEpoch,
    /// The controller's epoch is stale. This is transient during an election, but permanent if the metadata log
    /// was replaced.
    #[error(
        "the controller leads in an older epoch than this broker has seen; if the metadata was restored or replaced, restart this broker"
    )]
    OlderEpoch,
    #[error(
        "the controller's metadata log went back or was replaced; this broker keeps its last metadata until the original log returns or the broker is restarted"
    )]
    OtherHistory,
    /// The controller is not the leader. Holds the leader's address, if it is known.
    #[error("this controller is not the quorum leader")]
    Moved(Option<Arc<str>>),
}

/// The task that fetches the metadata log from the active controller.
#[derive(Debug)]
pub(super) struct MetadataFetcher {
    pub(super) node_id: BrokerId,
    pub(super) identity: Arc<Identity>,
    pub(super) cluster_id: String,
    pub(super) client_id: String,
    pub(super) connector: Connector,
    /// The configured `host:port` addresses of controllers.
    pub(super) bootstrap: Vec<Arc<str>>,
    /// The voter addresses in the metadata log that must not be tried, because the configured addresses replace them.
    /// After a restore from backup, the stored addresses would point to the original cluster. `None` until the
    /// metadata has caught up.
    pub(super) superseded: Option<BTreeSet<Arc<str>>>,
    pub(super) active: watch::Sender<Option<ActiveController>>,
    pub(super) metadata: watch::Sender<Metadata>,
    pub(super) replay: Replay,
    pub(super) epoch: LeaderEpoch,
}

impl MetadataFetcher {
    /// Fetches the metadata log, switching controllers after an error. Runs until dropped.
    pub(super) async fn run(mut self) {
        let mut others = BTreeSet::new();
        let mut next = None;
        let mut anchor = None;
        let mut attempts = Attempts::default();
        // The errors already logged, so that retries do not repeat them.
        let mut logged = BTreeSet::new();
        loop {
            if others.is_empty() {
                // Also try the voters in the metadata, because every configured controller may have been
                // replaced.
                let stored = self.replay.controllers().filter(|address| {
                    self.superseded.as_ref().is_some_and(|superseded| !superseded.contains(address))
                });
                others.extend(self.bootstrap.iter().cloned().chain(stored));
            }
            let Some(address) = next.take().or_else(|| others.pop_first()) else { return };

            attempts.start(address, &self.connector, &self.client_id);
            let Ok(Some((address, connected))) = tokio::time::timeout(BACKOFF, attempts.next()).await else {
                continue;
            };
            let before = self.replay.applied();
            let error = match connected {
                Ok(client) => self.follow(client, &address, &mut anchor, &mut attempts).await,
                Err(error) => error.into(),
            };
            // Fetching has failed, so stop sending heartbeats and other requests to this address. The controller may
            // come back with a different metadata log, such as a restored backup, and must be verified again first.
            self.active.send_if_modified(|active| active.take().is_some());

            if self.replay.applied() != before {
                logged.clear();
            }
            match error {
                FetchError::Moved(to) => next = to.filter(|to| *to != address),
                FetchError::Refused(ResponseError::ClusterAuthorizationFailed) => {
                    tracing::error!(
                        controller = %address,
                        "this broker is not authorized to fetch metadata; add its principal to the controllers' \
                         super.users, or allow it ClusterAction on the cluster"
                    );
                    tokio::time::sleep(UNAUTHORIZED_BACKOFF).await;
                }
                error if !logged.insert(error.to_string()) => {}
                FetchError::OtherHistory => tracing::error!(controller = %address, "{error}"),
                FetchError::OlderEpoch => tracing::warn!(controller = %address, "{error}"),
                error => {
                    tracing::info!(controller = %address, %error, "cannot fetch the metadata log; looking for the quorum leader")
                }
            }

            if next.is_none() {
                tokio::time::sleep(BACKOFF).await;
            }
        }
    }

    /// Follows the log on one controller for as long as it leads. The other `attempts` end once it has answered.
    async fn follow(
        &mut self,
        client: Client,
        address: &Arc<str>,
        anchor: &mut Option<Anchor>,
        attempts: &mut Attempts,
    ) -> FetchError {
        let mut unverified = *anchor;
        loop {
            let fetched = match unverified {
                Some(known) => self.verify(&client, address, known).await,
                None => self.fetch(&client, address, anchor).await,
            };
            match fetched {
                Ok(()) => {
                    unverified = None;
                    attempts.cancel();
                }
                Err(FetchError::NewEpoch) => {}
                Err(error) => return error,
            }
        }
    }

    /// Checks that the controller's log contains `anchor`, a batch that this broker has applied. If the controller
    /// has only a snapshot for that offset, the image is rebuilt from the snapshot, so that records from different
    /// logs are never mixed.
    async fn verify(
        &mut self,
        client: &Client,
        address: &Arc<str>,
        anchor: Anchor,
    ) -> Result<(), FetchError> {
        let partition = self.read(client, anchor.from).await?;
        let is_same = match snapshot_position(&partition) {
            Some(at) if at.offset >= self.replay.applied().offset => return self.install(client, at).await,
            Some(at) => at.offset > anchor.from.offset && at.epoch >= anchor.from.epoch,
            None => anchor.is_first_of(partition.records.as_deref().unwrap_or_default()),
        };
        if !is_same {
            return Err(FetchError::OtherHistory);
        }
        self.announce(client, &partition, address);
        Ok(())
    }

    async fn fetch(
        &mut self,
        client: &Client,
        address: &Arc<str>,
        anchor: &mut Option<Anchor>,
    ) -> Result<(), FetchError> {
        let from = self.replay.fetched();
        let mut partition = self.read(client, from).await?;
        if let Some(at) = snapshot_position(&partition) {
            self.install(client, at).await?;
            *anchor = None;
        } else if partition.diverging_epoch.end_offset >= 0 {
            let end = &partition.diverging_epoch;
            let end = Position { offset: Offset(end.end_offset), epoch: LeaderEpoch(end.epoch) };
            // The controller's log diverges at `end`, so drop the uncommitted batches after it. If that would drop
            // applied records, or there is nothing to drop, a leader change cannot explain the divergence: the
            // metadata log was replaced.
            if self.replay.truncate(end).is_err() || self.replay.fetched() == from {
                return Err(FetchError::OtherHistory);
            }
        } else {
            let records = partition.records.take().unwrap_or_default();
            let committed = Offset(partition.high_watermark);
            self.take(records.clone(), committed)?;
            *anchor = Anchor::last_in(records, from, committed).or(*anchor);
        }
        self.announce(client, &partition, address);
        Ok(())
    }

    async fn install(&mut self, client: &Client, at: Position) -> Result<(), FetchError> {
        let applied = self.replay.applied();
        if at.offset < applied.offset || at.epoch < applied.epoch {
            return Err(FetchError::OtherHistory);
        }
        let snapshot = self.fetch_snapshot(client, at).await?;
        Ok(self.load(snapshot, at)?)
    }

    /// Publishes the controller at `address` as the active one, so that heartbeats and other requests go to it.
    fn announce(&self, client: &Client, partition: &PartitionData, address: &Arc<str>) {
        let id = BrokerId(partition.current_leader.leader_id.0);
        let versions = ForwardedVersions::of(client);
        let active = ActiveController { id, epoch: self.epoch, address: Arc::clone(address), versions };
        self.active.send_if_modified(|known| known.replace(active) != *known);
    }

    /// Sends one Fetch for the metadata log, and returns the partition's data.
    async fn read(&mut self, client: &Client, from: Position) -> Result<PartitionData, FetchError> {
        let request = self.request(client.version::<FetchRequest>()?, from);
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, client.call(request)).await;
        let mut response = response.map_err(|_| FetchError::Timeout)??;
        if let Some(error) = ResponseError::try_from_code(response.error_code) {
            return Err(FetchError::Refused(error));
        }
        let partition = response.responses.pop().and_then(|mut topic| topic.partitions.pop());
        let partition = partition.ok_or(FetchError::Empty)?;
        self.check_leader(&response, &partition)?;
        Ok(partition)
    }

    /// Replaces the state with a snapshot, but does not publish the image until the next fetch has supplied the high
    /// watermark. Without that, the snapshot would look up to date, and the broker would treat the logs of topics
    /// created after it as no longer assigned.
    fn load(&mut self, snapshot: Bytes, at: Position) -> Result<(), ReplayError> {
        metadata::long_work::over_records(snapshot.len(), || self.replay.load(snapshot, at))
    }

    /// Applies the committed records, and publishes the image. Nothing is published if the high watermark is below
    /// the applied offset, which can happen with a newly elected controller.
    fn take(&mut self, records: Bytes, committed: Offset) -> Result<(), ReplayError> {
        self.replay.take(records, committed)?;
        let offset = self.replay.applied().offset;
        if committed == offset && self.superseded.is_none() {
            let stored: BTreeSet<_> = self.replay.controllers().collect();
            let is_list_complete = BTreeSet::from_iter(&self.bootstrap).len() >= stored.len();
            self.superseded = Some(if is_list_complete { stored } else { BTreeSet::new() });
        }
        if committed >= offset {
            self.metadata.send_if_modified(|shown| {
                let has_changed = (shown.offset, shown.committed) != (offset, committed);
                if has_changed {
                    *shown = Metadata { image: self.replay.image(), offset, committed };
                }
                has_changed
            });
        }
        Ok(())
    }

    /// Updates the known leader epoch from a response. Fails if the responding controller is not the leader.
    fn check_leader(
        &mut self,
        response: &FetchResponse,
        partition: &PartitionData,
    ) -> Result<(), FetchError> {
        let leader = &partition.current_leader;
        self.epoch = self.epoch.max(LeaderEpoch(leader.leader_epoch));
        match ResponseError::try_from_code(partition.error_code) {
            None => Ok(()),
            Some(ResponseError::FencedLeaderEpoch) => Err(FetchError::NewEpoch),
            Some(ResponseError::UnknownLeaderEpoch) => Err(FetchError::OlderEpoch),
            Some(ResponseError::NotLeaderOrFollower) => {
                let endpoint = response.node_endpoints.iter().find(|node| node.node_id == leader.leader_id);
                let address = |node: &NodeEndpoint| {
                    Some(wire::address::join(&node.host, u16::try_from(node.port).ok()?).into())
                };
                Err(FetchError::Moved(endpoint.and_then(address)))
            }
            Some(error) => Err(FetchError::Refused(error)),
        }
    }

    fn request(&self, version: i16, fetched: Position) -> FetchRequest {
        let partition = FetchPartition::default()
            .with_current_leader_epoch(self.epoch.0)
            .with_fetch_offset(fetched.offset.0)
            .with_last_fetched_epoch(fetched.epoch.0)
            .with_partition_max_bytes(FETCH_BYTES)
            .with_high_watermark(self.metadata.borrow().committed.0);
        let topic = FetchTopic::default()
            .with_topic(TopicName(StrBytes::from_static_str(TOPIC)))
            .with_topic_id(TOPIC_ID)
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_cluster_id(Some(StrBytes::from_string(self.cluster_id.clone())))
            .with_max_wait_ms(WAIT_MAX.as_millis() as i32)
            .with_max_bytes(FETCH_BYTES)
            .with_topics(vec![topic]);
        // If another process holds this broker id, fetch anonymously, so that the controller does not take the
        // fetches as proof that the other process is alive.
        let replica = if self.identity.is_duplicate() { BrokerId::NONE } else { self.node_id };
        if version < 15 {
            return request.with_replica_id(replica.0.into());
        }
        request.with_replica_state(ReplicaState::default().with_replica_id(replica.0.into()))
    }

    async fn fetch_snapshot(&self, client: &Client, at: Position) -> Result<Bytes, FetchError> {
        let mut snapshot = BytesMut::new();
        loop {
            let id = SnapshotId::default().with_end_offset(at.offset.0).with_epoch(at.epoch.0);
            let partition = PartitionSnapshot::default()
                .with_current_leader_epoch(self.epoch.0)
                .with_snapshot_id(id)
                .with_position(snapshot.len() as i64);
            let topic = TopicSnapshot::default()
                .with_name(TopicName(StrBytes::from_static_str(TOPIC)))
                .with_partitions(vec![partition]);
            let request = FetchSnapshotRequest::default()
                .with_cluster_id(Some(StrBytes::from_string(self.cluster_id.clone())))
                .with_replica_id(self.node_id.0.into())
                .with_max_bytes(FETCH_BYTES)
                .with_topics(vec![topic]);
            let response = tokio::time::timeout(RESPONSE_TIMEOUT, client.call(request)).await;
            let mut response = response.map_err(|_| FetchError::Timeout)??;
            let part = response.topics.pop().and_then(|mut topic| topic.partitions.pop());
            let part = part.ok_or(FetchError::Empty)?;
            let error =
                [response.error_code, part.error_code].into_iter().find_map(ResponseError::try_from_code);
            if let Some(error) = error {
                return Err(FetchError::Refused(error));
            }
            if part.unaligned_records.is_empty() {
                return Err(FetchError::Empty);
            }
            snapshot.extend_from_slice(&part.unaligned_records);
            if snapshot.len() as i64 >= part.size {
                return Ok(snapshot.freeze());
            }
        }
    }
}

/// Returns the end position of the snapshot that a Fetch response tells the broker to load, if any.
fn snapshot_position(partition: &PartitionData) -> Option<Position> {
    let id = &partition.snapshot_id;
    (id.end_offset >= 0).then_some(Position { offset: Offset(id.end_offset), epoch: LeaderEpoch(id.epoch) })
}

#[cfg(test)]
mod tests {
    use wire::batch::BatchBuilder;
    use wire::ids::{TopicId, TopicName};
    use wire::records::metadata::{MetadataRecord, TopicRecord};

    use super::*;

    fn topic(at: i64, name: &str) -> Bytes {
        let record = TopicRecord { name: TopicName::from(name), topic_id: TopicId::random() };
        let mut batch = BatchBuilder::new(Offset(at)).leader_epoch(LeaderEpoch(1));
        batch.append(0, None, Some(&MetadataRecord::from(record).encode()));
        batch.build()
    }

    #[test]
    fn metadata_is_published_as_caught_up_only_when_it_is() {
        let (published, metadata) = watch::channel(Metadata::default());
        let mut fetcher = MetadataFetcher {
            node_id: BrokerId(1),
            identity: Arc::new(Identity::new(BrokerId(1), None)),
            cluster_id: String::new(),
            client_id: String::new(),
            bootstrap: Vec::new(),
            superseded: None,
            connector: Connector::default(),
            active: watch::Sender::new(None),
            metadata: published,
            replay: Replay::default(),
            epoch: LeaderEpoch(1),
        };
        let at = Position { offset: Offset(10), epoch: LeaderEpoch(1) };
        fetcher.load(topic(0, "a"), at).unwrap();
        assert_eq!(metadata.borrow().offset, Offset(0), "more may follow the snapshot");
        fetcher.take(topic(10, "b"), Offset(12)).unwrap();
        assert_eq!((metadata.borrow().offset, metadata.borrow().committed), (Offset(11), Offset(12)));
        fetcher.take(Bytes::new(), Offset(-1)).unwrap();
        assert_eq!(metadata.borrow().committed, Offset(12), "the controller does not know");
        fetcher.take(topic(11, "c"), Offset(12)).unwrap();
        let shown = metadata.borrow();
        assert!(shown.offset == shown.committed);
        assert!(["a", "b", "c"].iter().all(|name| shown.image.topic(name).is_some()));
    }
}
