//! InitProducerId: who a producer is from now on.

use std::sync::Arc;

use coordinator::journal::Producer;
use coordinator::transaction::{Answer, Init};
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use wire::ids::{ProducerEpoch, ProducerId};

use super::producer;
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    match init(broker, request).await {
        Ok(Producer { id, epoch }) => {
            InitProducerIdResponse::default().with_producer_id(id.0.into()).with_producer_epoch(epoch.0)
        }
        Err(error) => InitProducerIdResponse::default()
            .with_error_code(error.code())
            .with_producer_id(ProducerId::NONE.0.into())
            .with_producer_epoch(-1),
    }
}

async fn init(broker: &Broker, request: InitProducerIdRequest) -> Answer {
    // Ids are many: one that is not needed is not missed.
    let fresh = broker.coordinators.new_producer_id().await?;
    let Some(transactional_id) = request.transactional_id else {
        return Ok(Producer { id: fresh, epoch: ProducerEpoch(0) });
    };
    let asker = producer(request.producer_id, request.producer_epoch);
    let transactional_id = transactional_id.0;
    let init = Init {
        transactional_id: transactional_id.clone(),
        timeout_ms: request.transaction_timeout_ms,
        expected: Some(asker).filter(|asker| asker.id != ProducerId::NONE),
        fresh,
    };
    let step = |transactions: &mut coordinator::transaction::Transactions, reply, now| {
        transactions.init(init, reply, now)
    };
    broker.coordinators.ask_transactions(&transactional_id, step).await.flatten()
}
