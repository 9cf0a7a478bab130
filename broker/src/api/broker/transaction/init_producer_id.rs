//! InitProducerId: assigns a producer id and epoch.

use std::sync::Arc;

use coordinator::journal::Producer;
use coordinator::transaction::{Answer, Init};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use wire::ids::{ProducerEpoch, ProducerId};

use super::{call_coordinator, code, producer, with_coordinator};
use crate::api::broker::Broker;
use crate::network::RequestContext;

/// The first version with the error PRODUCER_FENCED.
const KNOWS_FENCED: i16 = 4;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    match init(broker, request).await {
        Ok(Producer { id, epoch }) => {
            InitProducerIdResponse::default().with_producer_id(id.0.into()).with_producer_epoch(epoch.0)
        }
        Err(error) => InitProducerIdResponse::default()
            .with_error_code(code(error, context.api_version >= KNOWS_FENCED))
            .with_producer_id(ProducerId::NONE.0.into())
            .with_producer_epoch(-1),
    }
}

async fn init(broker: &Broker, request: InitProducerIdRequest) -> Answer {
    let expected = match (request.producer_id.0, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => return Err(ResponseError::InvalidRequest),
        _ => Some(producer(request.producer_id, request.producer_epoch)),
    };
    let coordinators = &broker.coordinators;
    let Some(id) = request.transactional_id.map(|id| id.0) else {
        return Ok(Producer { id: coordinators.new_producer_id().await?, epoch: ProducerEpoch(0) });
    };
    let timeout_ms = request.transaction_timeout_ms;
    coordinators.transaction_config().check_init(&id, timeout_ms)?;
    // Allocate a producer id only if needed, so that a producer with a known transactional id can restart while
    // the controller is unavailable.
    let needs_id =
        with_coordinator(broker, &id, |known| known.get(&id).is_none() || known.needs_producer_id(&id))?;
    let fresh = if needs_id { coordinators.new_producer_id().await? } else { ProducerId::NONE };
    let init = Init { transactional_id: id.clone(), timeout_ms, expected, fresh };
    call_coordinator(broker, &id, |known, reply, now| known.init(init, reply, now)).await
}
