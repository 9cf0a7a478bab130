//! HTTP endpoints: `/metrics` for Prometheus and `/health` for probes.

mod collector;
mod damage;
mod http;
mod pressure;

pub use collector::BrokerCollector;
pub use http::{Health, serve};
