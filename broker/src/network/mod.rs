//! Listeners, connections and request dispatch.

mod admission;
mod backlog;
mod backoff;
mod body;
mod connection;
mod connection_error;
mod connection_limits;
pub(crate) mod connector;
pub(crate) mod descriptors;
mod error_codes;
mod listener;
mod login;
mod metrics;
mod opaque;
mod peer;
mod policy;
mod read_memory;
mod refusals;
mod request_cost;
mod request_errors;
mod resolver;
mod responses;
mod secure;
mod select;
mod sender;
mod service;
mod session;
mod shutdown;
mod spans;
mod task_queue;
#[cfg(test)]
mod tests;
mod throttle;
mod throttle_time;
mod transport;

use std::sync::Arc;

pub use admission::{Admission, Limits};
pub(crate) use backoff::Backoff;
pub(crate) use connection::advertised;
pub(crate) use connection_limits::ConnectionLimits;
pub(crate) use connector::Connector;
pub(crate) use error_codes::{ErrorCodes, Subject};
pub use listener::{Listener, ListenerError, SocketOptions};
pub use metrics::ServerMetrics;
pub(crate) use opaque::opaque_message;
pub(crate) use policy::{Policy, Screening, from_json};
pub(crate) use read_memory::ReadMemory;
#[doc(hidden)]
pub use request_cost::element_charge;
pub(crate) use request_errors::RequestErrors;
pub(crate) use secure::{ListenerSecurity, NodeSecurity, SecurityCollector};
pub(crate) use service::apis;
pub use service::{Answer, Api, Authentication, Frame, Principal, Reply, RequestContext, Service};
pub use session::SASL_APIS;
pub use throttle::Throttle;
pub(crate) use throttle::timed;

/// The state shared by all listeners of one service.
#[derive(Debug)]
pub struct Server<S> {
    /// The request handlers.
    pub service: Arc<S>,
    /// The connection and memory limits, shared by all listeners of this service.
    pub admission: Arc<Admission>,
    /// The request metrics.
    pub metrics: ServerMetrics,
}
