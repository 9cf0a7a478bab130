//! Handles the requests that change the metadata. For each request type, a function in the `metadata` crate generates
//! the records and the response.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use metadata::controller::{self, ApiError, Draft};
use wire::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

use super::ControllerNode;
use super::refusals::{self, not_controller};
use crate::network::{Answer, RequestContext};

pub(super) type Refuse<R> = fn(&R, &ApiError) -> <R as Request>::Response;

/// A request that the active controller handles by generating metadata records.
pub(super) trait Decision: Request + Clone + Send + 'static {
    /// For a request that may add to the metadata: its response if a controller's disk has no room for that.
    const WITHOUT_ROOM: Option<Refuse<Self>> = None;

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
    let decided = match R::WITHOUT_ROOM {
        Some(refuse) => {
            let copy = request.clone();
            let decided = node.controller.decide_if_it_fits(|draft| decide(request, draft)).await;
            decided.map(|fitted| fitted.unwrap_or_else(|refusal| refuse(&copy, &refusal)))
        }
        None => node.controller.decide(|draft| decide(request, draft)).await,
    };
    match decided {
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

/// Implements `Decision` for requests that may add to the metadata, from the functions of one name in `controller` and
/// in `refusals`.
macro_rules! growing {
    ($($request:ident -> $response:ident: $function:ident;)*) => {$(
        impl Decision for $request {
            const WITHOUT_ROOM: Option<Refuse<Self>> = Some(refusals::$function);

            fn decide(self, draft: &mut Draft<'_>) -> $response {
                controller::$function(draft, self)
            }

            fn elsewhere(&self) -> $response {
                refusals::$function(self, &not_controller())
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

growing! {
    CreateTopicsRequest -> CreateTopicsResponse: create_topics;
    CreatePartitionsRequest -> CreatePartitionsResponse: create_partitions;
    AlterConfigsRequest -> AlterConfigsResponse: alter_configs;
    IncrementalAlterConfigsRequest -> IncrementalAlterConfigsResponse: incremental_alter_configs;
    AlterClientQuotasRequest -> AlterClientQuotasResponse: alter_client_quotas;
    AlterPartitionReassignmentsRequest -> AlterPartitionReassignmentsResponse: alter_reassignments;
}

by_part! {
    DeleteTopicsRequest -> DeleteTopicsResponse:
        controller::delete_topics, refusals::delete_topics;
    ElectLeadersRequest -> ElectLeadersResponse:
        controller::elect_leaders, |_| refused!(ElectLeadersResponse);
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
