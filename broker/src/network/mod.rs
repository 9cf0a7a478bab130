//! Listeners, connections, and how a request finds its handler.

mod admission;
mod backlog;
mod backoff;
mod connection;
mod connection_limits;
pub(crate) mod connector;
mod listener;
mod metrics;
mod opaque;
mod sender;
mod service;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use admission::{Admission, Limits};
pub(crate) use backoff::Backoff;
pub(crate) use connection::advertised;
pub(crate) use connection_limits::ConnectionLimits;
pub use listener::{Listener, ListenerError, SocketOptions};
pub use metrics::ServerMetrics;
pub(crate) use opaque::opaque_message;
pub(crate) use service::apis;
pub use service::{Answer, Api, Authentication, Frame, Principal, Reply, RequestContext, Service};

/// The state shared by all listeners of one service.
#[derive(Debug)]
pub struct Server<S> {
    /// The request handlers.
    pub service: Arc<S>,
    /// The connection and memory limits, shared by all services of a node.
    pub admission: Arc<Admission>,
    /// The request metrics.
    pub metrics: ServerMetrics,
}
