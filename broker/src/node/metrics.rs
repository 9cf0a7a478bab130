//! The part of a node that operators ask how it is.

use std::sync::Arc;

use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::StartError;
use crate::metrics::{Health, serve};

/// `/metrics` and `/health`, while they are served.
#[derive(Debug)]
pub(super) struct ServedMetrics {
    stop: CancellationToken,
    serving: JoinHandle<()>,
}

impl ServedMetrics {
    pub(super) async fn start(address: &str, registry: Registry, health: Health) -> Result<Self, StartError> {
        let listener = TcpListener::bind(address).await;
        let listener =
            listener.map_err(|source| StartError::Metrics { address: address.to_owned(), source })?;
        let stop = CancellationToken::new();
        let serving = tokio::spawn(serve(listener, Arc::new(registry), health, stop.clone()));
        Ok(Self { stop, serving })
    }

    pub(super) async fn stop(self) {
        self.stop.cancel();
        let _ = self.serving.await;
    }
}
