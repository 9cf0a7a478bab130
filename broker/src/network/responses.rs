//! Awaits a connection's responses, and writes them in the order of their requests.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::poll_immediate;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::protocol::Request as _;
use tokio::time::sleep;
use tracing::Span;

use super::admission::{Admission, Class, RequestMemory};
use super::backlog::{Backlog, InFlightPermit, ResponseMemory};
use super::body::PACE_BYTES_PER_S;
use super::connection_error::ConnectionError;
use super::metrics::ServerMetrics;
use super::select::{lazy_sleep, unless};
use super::sender::{Frames, Sender};
use super::service::{Frame, Reply};
use super::spans::within;
use super::task_queue::TaskQueue;

/// A request that is being handled, with the resources that are released after its response.
pub(super) struct InFlightRequest<'a> {
    pub(super) reply: Reply,
    pub(super) span: Arc<Span>,
    pub(super) api_key: i16,
    pub(super) request_bytes: usize,
    /// The size of the response, once it is being written.
    pub(super) response_bytes: usize,
    pub(super) since: Instant,
    pub(super) _memory: RequestMemory,
    pub(super) _permit: Option<InFlightPermit<'a>>,
    pub(super) _response: Option<ResponseMemory<'a>>,
}

impl<'a> InFlightRequest<'a> {
    /// A reply that the connection generates without a handler. It is not counted in the request metrics.
    pub(super) fn own(reply: Reply, admission: &Arc<Admission>) -> Self {
        Self {
            reply,
            span: Arc::new(Span::none()),
            api_key: -1,
            request_bytes: 0,
            response_bytes: 0,
            since: Instant::now(),
            _memory: admission.request(Class::Other),
            _permit: None,
            _response: None,
        }
    }

    /// Waits until the reply is complete. It is cancel-safe.
    async fn complete(&mut self, backlog: &'a Backlog<'a>) {
        if let Reply::Later(frame) = &mut self.reply {
            let frame = within(&self.span, frame.as_mut()).await;
            self._response = frame.as_ref().ok().map(|frame| backlog.hold(frame.memory_bytes()));
            self.reply = Reply::Now(frame);
        }
    }

    /// Whether this is a Produce request whose response is ready, so that it can share a write with the previous
    /// response. Other APIs' responses are not polled ahead of their turn: once started, they could hold a lock or a
    /// lot of memory while a slow client reads the earlier responses.
    async fn is_completed_produce(&mut self, backlog: &'a Backlog<'a>) -> bool {
        self.api_key == ProduceRequest::KEY
            && poll_immediate(self.complete(backlog)).await.is_some()
            && matches!(self.reply, Reply::Now(Ok(_)))
    }

    fn take_frame(&mut self) -> Result<Frame, ConnectionError> {
        match std::mem::replace(&mut self.reply, Reply::None) {
            Reply::Now(frame) => {
                let frame = frame?;
                self.response_bytes = frame.size_bytes();
                Ok(frame)
            }
            Reply::None => Ok(Frame::Whole(Bytes::new())),
            Reply::Disconnect(reason) => Err(ConnectionError::Refused(reason)),
            Reply::Later(_) => unreachable!("a reply is completed before it is written"),
        }
    }
}

/// Writes responses until `pending` is closed. Consecutive Produce responses that are ready share a system call.
pub(super) async fn write<'a>(
    sender: &mut Sender,
    pending: &TaskQueue<InFlightRequest<'a>>,
    backlog: &'a Backlog<'a>,
    metrics: &ServerMetrics,
    idle_max: Duration,
) -> Result<(), ConnectionError> {
    let mut overdue_timer = pin!(sleep(Duration::ZERO));
    let mut next = None;
    let mut batched = Vec::new();
    let mut frames = Frames::new();

    loop {
        let mut first = match next.take() {
            Some(request) => request,
            None => match pending.pop().await {
                Some(request) => request,
                None => return Ok(()),
            },
        };

        let write = async {
            first.complete(backlog).await;
            frames.push(first.take_frame()?);
            while let Some(mut request) = pending.try_pop() {
                if !request.is_completed_produce(backlog).await {
                    next = Some(request);
                    break;
                }
                frames.push(request.take_frame()?);
                batched.push(request);
            }

            // Disconnect a client that stops reading. It gets the idle timeout, plus the time needed to transfer
            // these responses at `PACE_BYTES_PER_S`.
            let bytes: usize = frames.iter().map(Frame::size_bytes).sum();
            let max_wait = idle_max.saturating_add(Duration::from_secs(bytes as u64 / PACE_BYTES_PER_S));
            unless(lazy_sleep(max_wait), sender.send(&mut frames)).await.ok_or(ConnectionError::Unread)
        };
        tokio::select! {
            // `overdue` must be polled after a response has completed.
            biased;
            written = write => written??,
            () = backlog.overdue(overdue_timer.as_mut()) => return Err(ConnectionError::Overdue),
        }

        for request in std::iter::once(&first).chain(&batched) {
            metrics.answered(
                request.api_key,
                request.request_bytes,
                request.response_bytes,
                request.since.elapsed(),
            );
        }
        batched.clear();
    }
}
