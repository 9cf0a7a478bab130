//! Authorization of requests: the parts that the broker's and the controller's policies share.
//!
//! A policy runs before its handler. It refuses the whole request, or removes the parts that are denied and
//! adds their errors to the response. Without an authorizer no policy runs.

mod access;
mod authorization;
pub(super) mod configs;
pub(super) mod refusal;
pub(super) mod scram;

pub(crate) use access::Access;
pub(crate) use authorization::Authorization;
