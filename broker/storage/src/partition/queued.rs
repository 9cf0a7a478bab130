//! The result of work that waits in a log's queue.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::sync::oneshot;

use super::PartitionError;
use crate::directory::LogDirectory;
use crate::log::Appended;

/// The result of queued work. Dropping it does not cancel the work.
#[derive(Debug)]
pub struct Queued<T>(pub(super) oneshot::Receiver<Result<T, PartitionError>>);

impl<T> Future for Queued<T> {
    type Output = Result<T, PartitionError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        // Report `Closed` if the sender was dropped, which happens when the log directory closes before the work has
        // run.
        Poll::Ready(ready!(Pin::new(&mut self.0).poll(context)).unwrap_or(Err(PartitionError::Closed)))
    }
}

/// A leader append in its log's queue. Dropping it does not cancel the append.
#[derive(Debug)]
pub struct QueuedAppend {
    pub(super) directory: Arc<LogDirectory>,
    pub(super) result: Queued<Appended>,
}

impl QueuedAppend {
    /// Waits until the batches are written.
    ///
    /// # Errors
    /// When the append fails, or its directory stalls first. After a stall the batches may still be written.
    ///
    /// # Panics
    /// When an earlier call has returned the append's result.
    pub async fn written(&mut self) -> Result<Appended, PartitionError> {
        self.directory.unless_stalled(&mut self.result).await?
    }
}
