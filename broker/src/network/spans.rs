//! The tracing spans that tie a log line to its request and client.

use std::net::SocketAddr;

use kafka_protocol::protocol::StrBytes;
use tracing::Span;
use wire::request::RequestHeader;

use super::request_errors::shortened;
use super::service::Api;

/// One connection's span for each API that it has used. They are reused, because creating one formats its fields.
pub(super) struct RequestSpans {
    peer: SocketAddr,
    apis: &'static [Api],
    client_id: Option<String>,
    spans: Vec<(i16, Span)>,
}

impl RequestSpans {
    pub(super) const fn new(peer: SocketAddr, apis: &'static [Api]) -> Self {
        Self { peer, apis, client_id: None, spans: Vec::new() }
    }

    pub(super) fn of(&mut self, header: &RequestHeader) -> Span {
        let client = header.client_id.as_ref().map(StrBytes::as_str).map(shortened);
        if self.client_id.as_deref() != client {
            self.client_id = client.map(str::to_owned);
            self.spans.clear();
        }
        if let Some((_, span)) = self.spans.iter().find(|(key, _)| *key == header.api_key) {
            return span.clone();
        }

        let Some(api) = self.apis.iter().find(|api| api.key == header.api_key) else { return Span::none() };
        // At ERROR, so that it is enabled whenever a line is.
        let span = tracing::error_span!(parent: None, "request", api = api.name(), client, peer = %self.peer);
        self.spans.push((api.key, span.clone()));
        span
    }
}
