//! EndTxn: the producer commits or aborts.

use std::sync::Arc;

use coordinator::journal::Producer;
use coordinator::transaction::{Answer, Decision, EndRequest};
use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse};

use super::{call_coordinator, code, producer, with_coordinator};
use crate::api::broker::Broker;
use crate::network::RequestContext;

/// The first version with the error PRODUCER_FENCED.
const KNOWS_FENCED: i16 = 2;
/// The first version that bumps the producer epoch with every transaction (KIP-890).
const NEW_EPOCHS: i16 = 5;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: EndTxnRequest,
) -> EndTxnResponse {
    let new_epoch = context.api_version >= NEW_EPOCHS;
    match end(broker, request, new_epoch).await {
        Ok(Producer { id, epoch }) if new_epoch => {
            EndTxnResponse::default().with_producer_id(id.0.into()).with_producer_epoch(epoch.0)
        }
        Ok(_) => EndTxnResponse::default(),
        Err(error) => {
            EndTxnResponse::default().with_error_code(code(error, context.api_version >= KNOWS_FENCED))
        }
    }
}

async fn end(broker: &Broker, request: EndTxnRequest, new_epoch: bool) -> Answer {
    let id = request.transactional_id.0;
    let coordinators = &broker.coordinators;
    let needs_id = new_epoch && with_coordinator(broker, &id, |known| known.needs_producer_id(&id))?;
    let request = EndRequest {
        transactional_id: id.clone(),
        producer: producer(request.producer_id, request.producer_epoch),
        decision: if request.committed { Decision::Commit } else { Decision::Abort },
        new_epoch,
        fresh: if needs_id { Some(coordinators.new_producer_id().await?) } else { None },
    };
    call_coordinator(broker, &id, |known, reply, now| known.end(request, reply, now)).await
}
