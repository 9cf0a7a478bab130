//! Sends clients' metrics to an OTLP/HTTP receiver. Metrics are dropped if the export fails.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use tokio::sync::mpsc;

use crate::network::connector::dial;

const QUEUE_MAX: usize = 32;
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum ExportError {
    #[error(transparent)]
    Connect(#[from] std::io::Error),
    #[error(transparent)]
    Request(#[from] hyper::http::Error),
    #[error(transparent)]
    Http(#[from] hyper::Error),
    #[error("the receiver responded with {0}")]
    Status(StatusCode),
    #[error("the request timed out")]
    Timeout,
}

/// Starts a task that exports the queued messages until the queue is dropped.
pub(super) fn start(endpoint: Uri) -> mpsc::Sender<Bytes> {
    let (queue, mut queued) = mpsc::channel(QUEUE_MAX);
    tokio::spawn(async move {
        let mut is_failing = false;
        while let Some(metrics) = queued.recv().await {
            let posted = tokio::time::timeout(TIMEOUT, post(&endpoint, metrics)).await;
            let posted = posted.unwrap_or(Err(ExportError::Timeout));
            match &posted {
                Err(error) if !is_failing => {
                    tracing::warn!(%error, "cannot export client metrics; dropping them")
                }
                Ok(()) if is_failing => tracing::info!("exporting client metrics again"),
                _ => {}
            }
            is_failing = posted.is_err();
        }
    });
    queue
}

async fn post(endpoint: &Uri, metrics: Bytes) -> Result<(), ExportError> {
    let address = format!("{}:{}", endpoint.host().unwrap_or_default(), endpoint.port_u16().unwrap_or(80));
    let request = Request::post(endpoint.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, &address)
        .header(CONTENT_TYPE, "application/x-protobuf")
        .body(Full::new(metrics))?;
    let stream = TokioIo::new(dial(&address).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
    let mut response = std::pin::pin!(sender.send_request(request));
    let response = tokio::select! {
        response = &mut response => response,
        // The connection has closed. Await the response anyway, because it may have arrived just before the close.
        _ = connection => response.await,
    };
    let status = response?.status();
    if status.is_success() { Ok(()) } else { Err(ExportError::Status(status)) }
}
