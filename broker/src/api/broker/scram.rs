//! DescribeUserScramCredentials, from this broker's metadata.

use std::sync::Arc;

use kafka_protocol::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};

use super::Broker;
use crate::credentials::users;
use crate::network::RequestContext;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    users::describe(&broker.image(), &request)
}
