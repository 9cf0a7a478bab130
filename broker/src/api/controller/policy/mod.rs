//! The permissions that the controller's APIs need. A request in an Envelope is authorized as its original
//! sender.

mod cluster;
mod topics;

use std::sync::Arc;

use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use metadata::controller::ApiError;
use metadata::quorum::Member;
use security::acl::Operation::{Alter, AlterConfigs, ClusterAction, Describe};
use security::acl::Resource;
use uuid::Uuid;
use wire::ids::BrokerId;
use wire::messages::{AddRaftVoterRequest, ApiVersionsRequest, UnregisterControllerRequest};

use super::ControllerNode;
use crate::api::describe_cluster::with_operations;
use crate::api::loggers::BROKER_LOGGER;
use crate::api::policy::refusal::{demand, with_error};
use crate::api::policy::{Access, Authorization, configs, scram};
use crate::config::BrokerConfig;
use crate::credentials::users;
use crate::network::{Policy, RequestContext, Screening};

/// Creates the controller's authorizer. The ACLs count as loaded once the controller is active or has applied its
/// own registration record, because it has then applied all ACLs committed before it started.
pub(super) fn authorization(config: &BrokerConfig, member: &Member, incarnation: Uuid) -> Authorization {
    let id = BrokerId(config.node_id);
    let committed = member.log().committed();
    let leadership = member.leadership();
    let image = move || Arc::clone(&committed.borrow().image);
    let newest = image.clone();
    let has_caught_up = move || {
        newest().controller(id).is_some_and(|own| own.incarnation_id == incarnation)
            || leadership.borrow().active
    };
    Authorization::new(config, image, has_caught_up)
}

/// The authorization rule of a request type on a controller listener.
#[diagnostic::on_unimplemented(message = "`{Self}` needs a policy in api/controller/policy")]
pub(super) trait ControllerPolicy: Request {
    fn screen(&mut self, access: &Access) -> Screening<Self::Response>;
}

impl<R: ControllerPolicy> Policy<ControllerNode> for R {
    fn screen(&mut self, node: &ControllerNode, context: &RequestContext) -> Screening<R::Response> {
        node.authorization.screen(context, |access| ControllerPolicy::screen(self, access))
    }
}

/// Implements `ControllerPolicy` for requests that need no permission, or whose handler checks it with the
/// sender's [`Access`].
macro_rules! by_handler {
    ($($request:ty,)*) => {$(
        impl ControllerPolicy for $request {
            fn screen(&mut self, _access: &Access) -> Screening<Self::Response> {
                Screening::Allow
            }
        }
    )*};
}

/// Implements `ControllerPolicy` for requests that need a single ACL permission on the cluster resource, and whose
/// responses have a top-level error code.
macro_rules! on_cluster {
    ($($request:ty: $operation:ident,)*) => {$(
        impl ControllerPolicy for $request {
            fn screen(&mut self, access: &Access) -> Screening<Self::Response> {
                access.require($operation, Resource::CLUSTER, with_error!(Self::Response))
            }
        }
    )*};
}

by_handler! {
    ApiVersionsRequest,
    CreateDelegationTokenRequest,
    RenewDelegationTokenRequest,
    ExpireDelegationTokenRequest,
    DescribeDelegationTokenRequest,
}

on_cluster! {
    EnvelopeRequest: ClusterAction,
    FetchSnapshotRequest: ClusterAction,
    BrokerRegistrationRequest: ClusterAction,
    AlterPartitionRequest: ClusterAction,
    AssignReplicasToDirsRequest: ClusterAction,
    AllocateProducerIdsRequest: ClusterAction,
    ControllerRegistrationRequest: ClusterAction,
    UpdateRaftVoterRequest: ClusterAction,
    UnregisterBrokerRequest: Alter,
    UnregisterControllerRequest: Alter,
    UpdateFeaturesRequest: Alter,
    AddRaftVoterRequest: Alter,
    RemoveRaftVoterRequest: Alter,
    DescribeQuorumRequest: Describe,
    DescribeAclsRequest: Describe,
    ListPartitionReassignmentsRequest: Describe,
}

impl ControllerPolicy for DescribeClusterRequest {
    fn screen(&mut self, access: &Access) -> Screening<DescribeClusterResponse> {
        demand!(access.check(Alter, Resource::CLUSTER), with_error!(DescribeClusterResponse));
        with_operations(access)
    }
}

impl ControllerPolicy for DescribeConfigsRequest {
    fn screen(&mut self, access: &Access) -> Screening<DescribeConfigsResponse> {
        configs::describe(self, access)
    }
}

impl ControllerPolicy for AlterConfigsRequest {
    fn screen(&mut self, access: &Access) -> Screening<AlterConfigsResponse> {
        configs::alter(self, |kind, name| access.check(AlterConfigs, configs::resource(kind, name)))
    }
}

impl ControllerPolicy for IncrementalAlterConfigsRequest {
    fn screen(&mut self, access: &Access) -> Screening<IncrementalAlterConfigsResponse> {
        configs::alter_incrementally(self, |kind, name| {
            let operation = if kind == BROKER_LOGGER { ClusterAction } else { AlterConfigs };
            access.check(operation, configs::resource(kind, name))
        })
    }
}

impl ControllerPolicy for DescribeUserScramCredentialsRequest {
    fn screen(&mut self, access: &Access) -> Screening<DescribeUserScramCredentialsResponse> {
        scram::describe(self, access)
    }
}

impl ControllerPolicy for AlterUserScramCredentialsRequest {
    fn screen(&mut self, access: &Access) -> Screening<AlterUserScramCredentialsResponse> {
        access.require(Alter, Resource::CLUSTER, |error| {
            users::refuse_alter(self, &ApiError::new(error, "changing users needs Alter on the cluster"))
        })
    }
}
