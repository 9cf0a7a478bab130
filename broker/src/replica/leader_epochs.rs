//! Finds a leader's epochs in the gaps of its compacted log, before a follower appends the batches around them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use storage::{EpochGap, PartitionLog};
use tokio::time::Instant;
use wire::client::{Client, ConnectError};
use wire::ids::{BrokerId, LeaderEpoch, Offset};

use super::leader_offsets::{LeaderOffsets, QueryError};
use crate::lifecycle::BrokerConnection;
use crate::network::Connector;

/// A leader at its connection limit may not answer at all, so not every lookup tries to connect.
const CONNECT_BACKOFF: Duration = Duration::from_secs(60);

/// What a follower has found out about its leader's epochs since its last append.
#[derive(Debug, Default)]
pub(super) struct LeaderEpochs {
    /// The leader's answer for each epoch that was queried.
    ends: BTreeMap<LeaderEpoch, Option<(LeaderEpoch, Offset)>>,
    /// The gaps of the last response, if they need more answers.
    unresolved: Vec<EpochGap>,
}

impl LeaderEpochs {
    /// The gaps that `log` gets by appending `batches`. `None` if the leader must be [asked](Self::ask) first.
    pub(super) fn gaps(&mut self, log: &PartitionLog, batches: &Bytes) -> Option<Vec<EpochGap>> {
        self.unresolved = log.epoch_gaps(batches);
        if self.next_query().is_some() { None } else { Some(std::mem::take(&mut self.unresolved)) }
    }

    pub(super) const fn must_ask(&self) -> bool {
        !self.unresolved.is_empty()
    }

    /// Ends a lookup. Its answers stay, so that the next one continues where it has failed.
    pub(super) fn forget_gaps(&mut self) {
        self.unresolved.clear();
    }

    pub(super) async fn ask(&mut self, leader: &LeaderOffsets) -> Result<(), QueryError> {
        while let Some(epoch) = self.next_query() {
            let found = match leader.end_of(epoch).await {
                Ok(end) if end.epoch == LeaderEpoch::NONE => None,
                Ok(end) => Some((end.epoch, end.offset)),
                // Damage before the gap hides the epoch. That must not keep the later records from being copied.
                Err(QueryError::Refused(ResponseError::KafkaStorageError)) => None,
                Err(error) => return Err(error),
            };
            self.ends.insert(epoch, found);
        }
        Ok(())
    }

    /// Gives the gaps the known answers, and returns the first epoch that has none.
    fn next_query(&mut self) -> Option<LeaderEpoch> {
        for gap in &mut self.unresolved {
            while let Some(epoch) = gap.query() {
                let Some(found) = self.ends.get(&epoch) else { return Some(epoch) };
                gap.answer(*found);
            }
        }
        None
    }
}

/// A fetcher's second connection to its leader. On the first, each query would wait for a fetch, and a request quota
/// would delay the fetches of all partitions.
#[derive(Debug)]
pub(super) struct QueryConnection {
    connector: Connector,
    leader: BrokerId,
    client_id: String,
    connection: BrokerConnection,
    connect_at: Instant,
}

impl QueryConnection {
    pub(super) fn new(connector: Connector, leader: BrokerId, client_id: String) -> Self {
        Self {
            connector,
            leader,
            client_id,
            connection: BrokerConnection::default(),
            connect_at: Instant::now(),
        }
    }

    /// The second connection, or the `first` if the leader accepts no other.
    pub(super) async fn client(
        &mut self,
        address: (String, u16),
        first: Option<Arc<Client>>,
    ) -> Result<Arc<Client>, ConnectError> {
        if Instant::now() < self.connect_at
            && let Some(first) = first
        {
            return Ok(first);
        }
        let second =
            self.connection.get_or_connect(&self.connector, self.leader, address, &self.client_id).await;
        match (second, first) {
            (Err(error), Some(first)) => {
                tracing::info!(leader = %self.leader, %error, "querying leader epochs on the fetch connection");
                self.connect_at = Instant::now() + CONNECT_BACKOFF;
                Ok(first)
            }
            (second, _) => second,
        }
    }

    pub(super) fn close(&mut self) {
        self.connection.close();
    }
}
