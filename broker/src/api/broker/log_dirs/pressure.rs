//! Reports the forecasts and watermarks of the log directories.

use std::sync::Arc;

use super::to_json;
use crate::api::broker::Broker;
use crate::network::RequestContext;
use crate::pressure::report::{PressureRequest, PressureResponse};

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    _request: PressureRequest,
) -> PressureResponse {
    PressureResponse(to_json(&broker.pressure.report()))
}
