//! Allocates producer ids, each unique in the cluster.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use coordinator::transaction::TransactionConfig;
use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode as _;
use kafka_protocol::messages::AllocateProducerIdsRequest;
use tokio::sync::{Mutex, watch};
use wire::ids::{BrokerId, ProducerId};

use super::Coordinators;
use crate::lifecycle::{BrokerStatus, Controllers};

/// How long a request waits for a block of ids, including its wait behind other requests.
const TIMEOUT: Duration = Duration::from_secs(5);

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
    block: Mutex<Range<i64>>,
}

impl ProducerIds {
    pub(super) fn new(
        me: BrokerId,
        controllers: Arc<Controllers>,
        broker_status: watch::Receiver<BrokerStatus>,
    ) -> Self {
        Self { me, controllers, broker_status, block: Mutex::new(0..0) }
    }

    /// The next unused id.
    pub(super) async fn next(&self) -> Result<ProducerId, ResponseError> {
        tokio::time::timeout(TIMEOUT, self.take()).await.map_err(|_| {
            tracing::warn!("cannot allocate producer ids: the controller does not respond");
            ResponseError::CoordinatorLoadInProgress
        })?
    }

    async fn take(&self) -> Result<ProducerId, ResponseError> {
        let mut block = self.block.lock().await;
        if block.is_empty() {
            *block = self.allocate().await?;
        }
        block.next().map(ProducerId).ok_or(ResponseError::CoordinatorLoadInProgress)
    }

    async fn allocate(&self) -> Result<Range<i64>, ResponseError> {
        let epoch = self.broker_status.borrow().epoch.ok_or(ResponseError::CoordinatorLoadInProgress)?;
        let request =
            AllocateProducerIdsRequest::default().with_broker_id(self.me.0.into()).with_broker_epoch(epoch.0);
        let refused = |reason: &dyn std::fmt::Display| {
            tracing::warn!(%reason, "cannot allocate producer ids");
            ResponseError::CoordinatorLoadInProgress
        };
        let response = self.controllers.call(request).await.map_err(|error| refused(&error))?;
        match response.error_code.err() {
            None => Ok(response.producer_id_start.0
                ..response.producer_id_start.0 + i64::from(response.producer_id_len)),
            Some(error) => Err(refused(&error)),
        }
    }
}
