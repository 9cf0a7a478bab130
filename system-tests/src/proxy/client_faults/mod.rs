//! Fault injection between clients and brokers. A proxy in front of each client listener applies faults to
//! individual requests.

mod fault;
mod layer;
mod message;
mod refusal;
mod request;
mod rules;
#[cfg(test)]
mod tests;

pub(crate) use fault::{ClientFault, Effect, ErrorCode};
pub(crate) use layer::ClientFaults;
pub(crate) use refusal::refusable_apis;
pub(crate) use request::{api_name, names_topics};
pub(crate) use rules::Rules;
