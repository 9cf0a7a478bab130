//! Reports the log directory of each replica to the controller (KIP-858). The controller needs this to know which
//! replicas are affected when a directory fills up or fails.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use tokio::sync::{mpsc, watch};
use wire::ids::BrokerId;

pub(super) use crate::lifecycle::placed::Placed;
use crate::lifecycle::{BrokerStatus, Controllers};
use crate::network::Backoff;

/// Reports replicas' directory assignments to the controller, until the replica manager is dropped.
pub(super) async fn report(
    me: BrokerId,
    controllers: Arc<Controllers>,
    broker_status: watch::Receiver<BrokerStatus>,
    mut placed: mpsc::UnboundedReceiver<Placed>,
) {
    let mut batch = Vec::new();
    let mut backoff = Backoff::default();
    while !batch.is_empty() || placed.recv_many(&mut batch, Placed::REQUEST_MAX).await > 0 {
        let request = Placed::request(me, broker_status.borrow().epoch, &batch);
        let refused = match controllers.call(request).await {
            Ok(response) => ResponseError::try_from_code(response.error_code).map(|error| error.to_string()),
            Err(error) => Some(error.to_string()),
        };
        match refused {
            None => {
                batch.clear();
                backoff.reset();
            }
            Some(error) => {
                tracing::debug!(error, replicas = batch.len(), "AssignReplicasToDirs failed; retrying");
                backoff.wait().await;
            }
        }
    }
}
