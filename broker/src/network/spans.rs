//! The tracing spans that tie a log line to its request and client.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;
use smallvec::SmallVec;
use tracing::Span;
use wire::request::RequestHeader;

use super::request_errors::shortened;
use super::service::Api;

/// Caches a connection's tracing span for each API that it has used, to avoid formatting the span's fields for every
/// request.
pub(super) struct RequestSpans {
    peer: SocketAddr,
    apis: &'static [Api],
    client_id: Option<SmallVec<u8, 32>>,
    /// The spans by API key. They are in an `Arc` because cloning a `Span` costs a lookup in the subscriber.
    spans: SmallVec<(i16, Arc<Span>), 4>,
}

impl RequestSpans {
    pub(super) const fn new(peer: SocketAddr, apis: &'static [Api]) -> Self {
        Self { peer, apis, client_id: None, spans: SmallVec::new() }
    }

    pub(super) fn of(&mut self, header: &RequestHeader) -> Arc<Span> {
        let client = header.client_id.as_ref().map(StrBytes::as_str).map(shortened);
        if self.client_id.as_deref() != client.map(str::as_bytes) {
            self.client_id = client.map(|client| client.as_bytes().into());
            self.spans.clear();
        }
        if let Some((_, span)) = self.spans.iter().find(|(key, _)| *key == header.api_key) {
            return span.clone();
        }

        let Some(api) = self.apis.iter().find(|api| api.key == header.api_key) else {
            return Arc::new(Span::none());
        };
        // Use the ERROR level so that the span is enabled at every log level.
        let span = tracing::error_span!(parent: None, "request", api = api.name(), client, peer = %self.peer);
        let span = Arc::new(span);
        self.spans.push((api.key, span.clone()));
        span
    }
}

/// Polls `work` inside `span`. Unlike `Instrument`, it neither owns the span nor enters it to drop `work`.
pub(super) fn within<F: Future + ?Sized>(
    span: &Span,
    mut work: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    poll_fn(move |context| span.in_scope(|| work.as_mut().poll(context)))
}
