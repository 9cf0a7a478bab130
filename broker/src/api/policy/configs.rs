//! Authorization of the config APIs.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::*;
use security::acl::{Operation, Resource};

use super::Access;
use super::refusal::{append, extract, message};
use crate::network::Screening;

const TOPIC: i8 = 2;
pub(in crate::api) const BROKER: i8 = 4;
const GROUP: i8 = 32;

/// The ACL resource of a config resource. Brokers, loggers and client metrics belong to the cluster.
pub(in crate::api) fn resource(kind: i8, name: &str) -> Resource<'_> {
    match kind {
        TOPIC => Resource::topic(name),
        GROUP => Resource::group(name),
        _ => Resource::CLUSTER,
    }
}

pub(in crate::api) fn describe(
    request: &mut DescribeConfigsRequest,
    access: &Access,
) -> Screening<DescribeConfigsResponse> {
    let refused = extract(
        &mut request.resources,
        |requested| {
            access.check(
                Operation::DescribeConfigs,
                resource(requested.resource_type, &requested.resource_name),
            )
        },
        |requested, error| {
            DescribeConfigsResult::default()
                .with_resource_type(requested.resource_type)
                .with_resource_name(requested.resource_name.clone())
                .with_error_code(error.code())
                .with_error_message(message(error))
        },
    );
    append(refused, |response| &mut response.results)
}

macro_rules! alter {
    ($($function:ident: $request:ty => $response:ty, $result:ty;)*) => {$(
        /// Refuses the resources whose type and name fail `check`.
        pub(in crate::api) fn $function(
            request: &mut $request,
            check: impl Fn(i8, &str) -> Result<(), ResponseError>,
        ) -> Screening<$response> {
            let refused = extract(
                &mut request.resources,
                |requested| check(requested.resource_type, &requested.resource_name),
                |requested, error| {
                    <$result>::default()
                        .with_resource_type(requested.resource_type)
                        .with_resource_name(requested.resource_name.clone())
                        .with_error_code(error.code())
                        .with_error_message(message(error))
                },
            );
            if request.resources.is_empty() && !refused.is_empty() {
                return Screening::Refuse(<$response>::default().with_responses(refused).into());
            }
            append(refused, |response| &mut response.responses)
        }
    )*};
}

alter! {
    alter: AlterConfigsRequest => AlterConfigsResponse, alter_configs_response::AlterConfigsResourceResponse;
    alter_incrementally: IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse,
        incremental_alter_configs_response::AlterConfigsResourceResponse;
}
