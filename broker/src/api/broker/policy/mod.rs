//! The permissions that the broker's APIs need.

mod cluster;
mod group_descriptions;
mod groups;
mod offsets;
mod private;
mod records;
mod share_state;
mod transactions;

use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use wire::messages::{
    AddRaftVoterRequest, ApiVersionsRequest, DescribeShareGroupOffsetsRequest, OffsetFetchRequest,
    UnregisterControllerRequest,
};

use super::Broker;
use crate::api::policy::{Access, scram};
use crate::network::{Policy, RequestContext, Screening};

/// The authorization rule of a request type on a broker listener.
#[diagnostic::on_unimplemented(message = "`{Self}` needs a policy in api/broker/policy")]
pub(super) trait BrokerPolicy: Request {
    fn screen(&mut self, access: &Access) -> Screening<Self::Response>;
}

impl<R: BrokerPolicy> Policy<Broker> for R {
    fn screen(&mut self, broker: &Broker, context: &RequestContext) -> Screening<R::Response> {
        broker.authorization.screen(context, |access| BrokerPolicy::screen(self, access))
    }
}

/// Requests that need no permission.
macro_rules! unrestricted {
    ($($request:ty,)*) => {$(
        impl BrokerPolicy for $request {
            fn screen(&mut self, _access: &Access) -> Screening<Self::Response> {
                Screening::Allow
            }
        }
    )*};
}

/// Marks requests that are not authorized up front, because their handlers check each resource with [`Access`].
macro_rules! by_handler {
    ($($request:ty,)*) => { unrestricted! { $($request,)* } };
}

/// Marks requests that the controller authorizes. The broker forwards them with the sender's principal and
/// address.
macro_rules! by_controller {
    ($($request:ty,)*) => { unrestricted! { $($request,)* } };
}

unrestricted! {
    ApiVersionsRequest,
    GetTelemetrySubscriptionsRequest,
    PushTelemetryRequest,
}

by_handler! {
    DescribeDelegationTokenRequest,
    MetadataRequest,
    DescribeTopicPartitionsRequest,
    FindCoordinatorRequest,
    OffsetFetchRequest,
    DescribeShareGroupOffsetsRequest,
}

by_controller! {
    CreateTopicsRequest,
    DeleteTopicsRequest,
    CreatePartitionsRequest,
    AlterClientQuotasRequest,
    CreateAclsRequest,
    DeleteAclsRequest,
    AlterUserScramCredentialsRequest,
    CreateDelegationTokenRequest,
    RenewDelegationTokenRequest,
    ExpireDelegationTokenRequest,
    ElectLeadersRequest,
    AlterPartitionReassignmentsRequest,
    ListPartitionReassignmentsRequest,
    DescribeQuorumRequest,
    AddRaftVoterRequest,
    RemoveRaftVoterRequest,
    UpdateFeaturesRequest,
    UnregisterBrokerRequest,
    UnregisterControllerRequest,
}

impl BrokerPolicy for DescribeUserScramCredentialsRequest {
    fn screen(&mut self, access: &Access) -> Screening<DescribeUserScramCredentialsResponse> {
        scram::describe(self, access)
    }
}
