//! Reports the forecasts and watermarks of the log directories.

use std::sync::Arc;

use super::to_json;
use crate::api::broker::Broker;
use crate::network::RequestContext;
use crate::pressure::report::{PressureReport, PressureRequest, PressureResponse};

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: PressureRequest,
) -> PressureResponse {
    let report = if request.wants_current_space() {
        broker.pressure.report_with_current_space().await
    } else {
        broker.pressure.detailed_report(request.wants_shortages()).await
    };
    let remote_storage = broker.tiering.as_ref().map(|tiering| tiering.report(&broker.replicas));
    let problems = (broker.problems)();
    PressureResponse(to_json(&PressureReport { remote_storage, problems, ..report }))
}
