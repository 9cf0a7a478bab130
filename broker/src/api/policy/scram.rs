//! Authorization of DescribeUserScramCredentials on brokers and controllers.

use kafka_protocol::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};
use security::acl::{Operation, Resource};

use super::Access;
use crate::credentials::users::refuse_describe;
use crate::network::Screening;

pub(in crate::api) fn describe(
    request: &DescribeUserScramCredentialsRequest,
    access: &Access,
) -> Screening<DescribeUserScramCredentialsResponse> {
    access.require(Operation::Describe, Resource::CLUSTER, |error| refuse_describe(request, error))
}
