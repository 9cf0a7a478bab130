//! The ACL APIs of a controller.

pub(super) mod create;
pub(super) mod delete;
pub(super) mod describe;

use kafka_protocol::ResponseError;
use metadata::controller::ApiError;

use super::refusals::not_controller;

/// The most ACLs that one request can create or delete, as in Kafka.
const CHANGES_MAX: usize = 10_000;

fn too_many() -> ApiError {
    let message = format!("one request can create or delete at most {CHANGES_MAX} ACLs");
    ApiError::new(ResponseError::InvalidRequest, message)
}
