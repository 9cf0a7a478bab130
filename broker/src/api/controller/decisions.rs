//! Handles the requests that change the metadata. For each request type, a function in the `metadata` crate generates
//! the records and the response.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use metadata::controller::{self, ApiError, Draft};
use wire::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

use super::{ControllerNode, not_controller};
use crate::network::{Answer, RequestContext};

/// A request that the active controller handles by generating metadata records.
pub(super) trait Decision: Request + Send + 'static {
    /// Adds the request's records to `draft`, the pending batch of metadata records, and returns the response.
    fn decide(self, draft: &mut Draft<'_>) -> Self::Response;

    /// The response of a controller that is not the active one.
    fn elsewhere(&self) -> Self::Response;

    /// Returns the response to send if leadership is lost before the records are committed. The default, `None`,
    /// closes the connection because the outcome is unknown.
    fn interrupted() -> Option<Self::Response> {
        None
    }
}

pub(super) async fn handle<R: Decision>(
    node: &Arc<ControllerNode>,
    _context: &RequestContext,
    request: R,
) -> Answer<R::Response>
where
    R::Response: Send,
{
    handle_with(node, request, R::decide).await
}

/// Like [`handle`], but calls `decide` instead of [`Decision::decide`].
pub(super) async fn handle_with<R: Decision>(
    node: &ControllerNode,
    request: R,
    decide: impl FnOnce(R, &mut Draft<'_>) -> R::Response + Send + 'static,
) -> Answer<R::Response>
where
    R::Response: Send,
{
    if !node.member.leadership().borrow().active {
        return Answer::Now(request.elsewhere());
    }
    match node.controller.decide(|draft| decide(request, draft)).await {
        Ok(response) => Answer::Now(response),
        Err(error) => R::interrupted().map_or_else(|| Answer::Disconnect(error.to_string()), Answer::Now),
    }
}

macro_rules! refused {
    ($response:ident) => {
        $response::default().with_error_code(ResponseError::NotController.code())
    };
}

/// Implements `Decision` for requests whose response has an error code for each item.
macro_rules! by_part {
    ($($request:ident -> $response:ident: $decide:expr, $elsewhere:expr;)*) => {$(
        impl Decision for $request {
            fn decide(self, draft: &mut Draft<'_>) -> $response {
                $decide(draft, self)
            }

            fn elsewhere(&self) -> $response {
                $elsewhere(self)
            }
        }
    )*};
}

/// Implements `Decision` for requests whose response has a top-level error code.
macro_rules! as_a_whole {
    ($($request:ident -> $response:ident: $decide:expr;)*) => {$(
        impl Decision for $request {
            fn decide(self, draft: &mut Draft<'_>) -> $response {
                $decide(draft, self).unwrap_or_else(|refusal| {
                    tracing::debug!(request = stringify!($request), reason = refusal.message, "refused");
                    $response::default().with_error_code(refusal.error.code())
                })
            }

            fn elsewhere(&self) -> $response {
                refused!($response)
            }

            fn interrupted() -> Option<$response> {
                Some(refused!($response))
            }
        }
    )*};
}

by_part! {
    CreateTopicsRequest -> CreateTopicsResponse:
        controller::create_topics, not_controller::create_topics;
    DeleteTopicsRequest -> DeleteTopicsResponse:
        controller::delete_topics, not_controller::delete_topics;
    CreatePartitionsRequest -> CreatePartitionsResponse:
        controller::create_partitions, not_controller::create_partitions;
    AlterConfigsRequest -> AlterConfigsResponse:
        controller::alter_configs, not_controller::alter_configs;
    IncrementalAlterConfigsRequest -> IncrementalAlterConfigsResponse:
        controller::incremental_alter_configs, not_controller::incremental_alter_configs;
    AlterClientQuotasRequest -> AlterClientQuotasResponse:
        controller::alter_client_quotas, not_controller::alter_client_quotas;
    ElectLeadersRequest -> ElectLeadersResponse:
        controller::elect_leaders, |_| refused!(ElectLeadersResponse);
    AlterPartitionReassignmentsRequest -> AlterPartitionReassignmentsResponse:
        controller::alter_reassignments, |_| refused!(AlterPartitionReassignmentsResponse);
    ListPartitionReassignmentsRequest -> ListPartitionReassignmentsResponse:
        |draft: &mut Draft<'_>, request| controller::list_reassignments(draft.image(), &request),
        |_| refused!(ListPartitionReassignmentsResponse);
}

as_a_whole! {
    BrokerHeartbeatRequest -> BrokerHeartbeatResponse: |draft, request| controller::heartbeat(draft, &request);
    AlterPartitionRequest -> AlterPartitionResponse: controller::alter_partition;
    AssignReplicasToDirsRequest -> AssignReplicasToDirsResponse: controller::assign_replicas;
    AllocateProducerIdsRequest -> AllocateProducerIdsResponse:
        |draft, request| controller::allocate_producer_ids(draft, &request);
    ControllerRegistrationRequest -> ControllerRegistrationResponse: |draft, request| {
        controller::register_controller(draft, request);
        Ok::<_, ApiError>(ControllerRegistrationResponse::default())
    };
    UnregisterBrokerRequest -> UnregisterBrokerResponse:
        |draft, request| controller::unregister(draft, &request).map(|()| UnregisterBrokerResponse::default());
}

impl Decision for UnregisterControllerRequest {
    fn decide(self, draft: &mut Draft<'_>) -> UnregisterControllerResponse {
        let (error_code, error_message) = match controller::unregister_controller(draft, self.controller_id) {
            Ok(()) => (0, None),
            Err(refusal) => (refusal.error.code(), refusal.text()),
        };
        UnregisterControllerResponse { error_code, error_message, ..Default::default() }
    }

    fn elsewhere(&self) -> UnregisterControllerResponse {
        UnregisterControllerResponse { error_code: ResponseError::NotController.code(), ..Default::default() }
    }
}
