//! AddOffsetsToTxn: a producer is about to commit a group's offsets in its transaction.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use super::producer;
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let Some(partition) = broker.coordinators.partition_of_group(&request.group_id) else {
        let error_code = ResponseError::CoordinatorNotAvailable.code();
        return AddOffsetsToTxnResponse::default().with_error_code(error_code);
    };
    let (id, partitions) = (&request.transactional_id.0, [partition].into());
    let asker = producer(request.producer_id, request.producer_epoch);
    let added = broker
        .coordinators
        .ask_transactions(id, |known, reply, now| known.add_partitions(id, asker, &partitions, reply, now))
        .await;
    AddOffsetsToTxnResponse::default()
        .with_error_code(added.flatten().map_or_else(|error| error.code(), |_| 0))
}
