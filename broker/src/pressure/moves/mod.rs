//! Moves replicas out of a directory that is past its high disk watermark, one at a time per broker.
//!
//! The source broker first publishes the planned move in the cluster metadata. The target broker then reserves space
//! for it, and only after that does the copy begin. Because the plan is in the metadata, the source broker resumes
//! supervising the move after a restart.

pub(crate) mod plan;
mod propose;
mod reservations;
mod step;
mod supervise;
mod transfer;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use metadata::pressure::PlannedMove;
use wire::client::Client;
use wire::ids::{BrokerId, DirectoryId, TopicPartition};
use wire::messages::DescribeLogDirsRequest;

use super::Pressure;
use super::publish::RETRY_PAUSE;
use super::report::PressureReport;
use crate::lifecycle::BrokerConnection;

const INTERVAL: Duration = Duration::from_millis(500);
/// The timeout for a request to another broker.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// The state that the source broker of a move keeps between iterations.
struct Mover<'a> {
    pressure: &'a Pressure,
    /// No move is proposed before this time.
    not_before: Instant,
    has_warned_of_no_room: bool,
    /// Replicas that have moved out of a directory, but whose files still use space there until
    /// `file.delete.delay.ms` has passed.
    leaving: Vec<Leaving>,
    current: Option<supervise::Supervised>,
}

#[derive(Clone, Copy, Debug)]
struct Leaving {
    directory: DirectoryId,
    bytes: u64,
    removed_at: Instant,
}

impl Pressure {
    pub(super) async fn move_replicas(&self) {
        let mut mover = Mover {
            pressure: self,
            not_before: Instant::now(),
            has_warned_of_no_room: false,
            leaving: Vec::new(),
            current: None,
        };
        loop {
            tokio::time::sleep(INTERVAL).await;
            let Some(config) = self.config() else { continue };
            let done = match PlannedMove::of(&self.image(), self.node_id) {
                Some(planned) => mover.supervise(&config, planned).await,
                None => mover.propose(&config).await,
            };
            if let Err(error) = done {
                tracing::warn!(%error, "a step of an automatic replica move failed; retrying");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Requests a broker's disk pressure report, reusing `connection` if it is open; `None` if there is no
    /// response.
    async fn report_of(&self, broker: BrokerId, connection: &mut BrokerConnection) -> Option<PressureReport> {
        if broker == self.node_id {
            return Some(self.report());
        }
        self.ask(
            broker,
            connection,
            |client| async move { PressureReport::request(&client).await.ok().flatten() },
        )
        .await
    }

    /// The size of each replica that a broker has open; `None` if there is no response.
    async fn sizes_at(&self, broker: BrokerId) -> Option<HashMap<TopicPartition, u64>> {
        let describe =
            |client: Arc<Client>| async move { client.call(DescribeLogDirsRequest::default()).await.ok() };
        let response = self.ask(broker, &mut BrokerConnection::default(), describe).await?;
        let mut sizes = HashMap::new();
        for topic in response.results.into_iter().flat_map(|directory| directory.topics) {
            for replica in topic.partitions.iter().filter(|replica| !replica.is_future_key) {
                let name = TopicPartition { topic: topic.name.clone(), partition: replica.partition_index };
                sizes.insert(name, u64::try_from(replica.partition_size).ok()?);
            }
        }
        Some(sizes)
    }

    /// Runs `exchange` with another broker, and closes the connection if that has no result in time.
    async fn ask<T, F: Future<Output = Option<T>>>(
        &self,
        broker: BrokerId,
        connection: &mut BrokerConnection,
        exchange: impl FnOnce(Arc<Client>) -> F,
    ) -> Option<T> {
        let request = async {
            let address = self.replicas.endpoint(broker, &self.listener)?;
            let client_id = format!("pressure-{}", self.node_id);
            let client = connection
                .get_or_connect(self.replicas.connector(), broker, address, &client_id)
                .await
                .ok()?;
            exchange(client).await
        };
        let Ok(Some(response)) = tokio::time::timeout(REPORT_TIMEOUT, request).await else {
            connection.close();
            return None;
        };
        Some(response)
    }
}
