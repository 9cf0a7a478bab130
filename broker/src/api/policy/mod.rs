//! The request authorization code that brokers and controllers share.
//!
//! Each request type has a policy: an authorization check that runs before the handler. A policy can reject the whole
//! request, or remove the denied items and add their errors to the response. Policies run only if an authorizer is
//! configured.

mod access;
mod authorization;
pub(super) mod configs;
pub(super) mod refusal;
pub(super) mod scram;

pub(crate) use access::Access;
pub(crate) use authorization::Authorization;
