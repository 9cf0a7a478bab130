//! Allocates producer ids, each unique in the cluster.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use coordinator::transaction::TransactionConfig;
use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode as _;
use kafka_protocol::messages::AllocateProducerIdsRequest;
use tokio::sync::{Mutex, watch};
use tokio_util::task::AbortOnDropHandle;
use wire::ids::{BrokerEpoch, BrokerId, ProducerId};

use super::Coordinators;
use crate::lifecycle::{BrokerStatus, Controllers};

/// How long a request waits for a block of ids, including its wait behind other requests.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long the controller may take to commit a block.
const ALLOCATION_WAIT: Duration = Duration::from_secs(55);

impl Coordinators {
    /// The settings that InitProducerId is checked against.
    pub(crate) fn transaction_config(&self) -> &TransactionConfig {
        &self.config.transactions
    }
}

/// Hands out ids from the blocks that the controller allocates to this broker.
#[derive(Debug)]
pub(super) struct ProducerIds {
    me: BrokerId,
    controllers: Arc<Controllers>,
    broker_status: watch::Receiver<BrokerStatus>,
    supply: Mutex<Supply>,
}

#[derive(Debug, Default)]
struct Supply {
    block: Range<i64>,
    /// The request for the next block. It outlives the client's request that started it, so that a controller that
    /// needs longer than [`TIMEOUT`] still supplies the client's next attempt.
    requested: Option<AbortOnDropHandle<Result<Range<i64>, ResponseError>>>,
}

impl ProducerIds {
    pub(super) fn new(
        me: BrokerId,
        controllers: Arc<Controllers>,
        broker_status: watch::Receiver<BrokerStatus>,
    ) -> Self {
        Self { me, controllers, broker_status, supply: Mutex::default() }
    }

    /// The next unused id.
    pub(super) async fn next(&self) -> Result<ProducerId, ResponseError> {
        tokio::time::timeout(TIMEOUT, self.take()).await.map_err(|_| {
            tracing::warn!("cannot allocate producer ids: the controller does not respond");
            ResponseError::CoordinatorLoadInProgress
        })?
    }

    async fn take(&self) -> Result<ProducerId, ResponseError> {
        let mut supply = self.supply.lock().await;
        if supply.block.is_empty() {
            let epoch = self.broker_status.borrow().epoch.ok_or(ResponseError::CoordinatorLoadInProgress)?;
            let allocation = allocate(Arc::clone(&self.controllers), self.me, epoch);
            let requested =
                supply.requested.get_or_insert_with(|| AbortOnDropHandle::new(tokio::spawn(allocation)));
            let allocated = requested.await;
            supply.requested = None;
            supply.block = allocated.map_err(|_| ResponseError::CoordinatorLoadInProgress)??;
        }
        supply.block.next().map(ProducerId).ok_or(ResponseError::CoordinatorLoadInProgress)
    }
}

async fn allocate(
    controllers: Arc<Controllers>,
    me: BrokerId,
    epoch: BrokerEpoch,
) -> Result<Range<i64>, ResponseError> {
    let request =
        AllocateProducerIdsRequest::default().with_broker_id(me.0.into()).with_broker_epoch(epoch.0);
    let refused = |reason: &dyn std::fmt::Display| {
        tracing::warn!(%reason, "cannot allocate producer ids");
        ResponseError::CoordinatorLoadInProgress
    };
    let response = controllers.call_apart(request, ALLOCATION_WAIT).await.map_err(|error| refused(&error))?;
    let first = response.producer_id_start.0;
    match response.error_code.err() {
        None => Ok(first..first.saturating_add(response.producer_id_len.into())),
        Some(error) => Err(refused(&error)),
    }
}
