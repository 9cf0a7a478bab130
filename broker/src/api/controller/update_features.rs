//! UpdateFeatures: a level is raised only if every broker and every voter supports it.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use metadata::controller::update_features_of;

use super::ControllerNode;
use crate::network::RequestContext;

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    let others = node.member.voters().into_iter().map(|state| state.id).filter(|id| *id != node.id);
    let others: Vec<_> = others.collect();
    match node.controller.decide(move |draft| update_features_of(draft, request, &others)).await {
        // Drop the per-feature results, because version 2 and later have only a top-level error.
        Ok(response) if context.api_version >= 2 => response.with_results(Vec::new()),
        Ok(response) => response,
        Err(_) => UpdateFeaturesResponse::default().with_error_code(ResponseError::NotController.code()),
    }
}
