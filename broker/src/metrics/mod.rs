//! HTTP endpoints: `/metrics` for Prometheus, and the liveness and readiness probes.
//!
//! Request handling only increments counters. All other metrics are computed during a scrape or by a background task.

mod changes;
mod collector;
mod consumer_lag;
mod controller;
mod damage;
mod endpoints;
mod exposition;
mod http;
mod pressure;
mod process;
mod producers;
mod replication;
mod tiering;
mod topics;

pub(crate) use changes::IsrChanges;
pub(crate) use collector::AdmissionCollector;
pub use collector::BrokerCollector;
pub(crate) use consumer_lag::ConsumerLag;
pub(crate) use controller::ControllerCollector;
pub use endpoints::Health;
pub(crate) use endpoints::{Endpoints, Problems};
pub use http::serve;
pub(crate) use http::serve_endpoints;
pub(crate) use process::ProcessCollector;
