//! Blocks of producer ids for brokers (KIP-730).

use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, ProducerId as KafkaProducerId,
};
use wire::ids::{BrokerEpoch, BrokerId, ProducerId};
use wire::records::metadata::ProducerIdsRecord;

use super::draft::{ApiError, Draft};

const BLOCK: i32 = 1000;

/// Allocates the next block of producer ids.
///
/// # Errors
/// When the broker epoch is stale.
pub fn allocate_producer_ids(
    draft: &mut Draft<'_>,
    request: &AllocateProducerIdsRequest,
) -> Result<AllocateProducerIdsResponse, ApiError> {
    let broker_id = BrokerId(request.broker_id.0);
    let broker_epoch = draft.check_epoch(broker_id, BrokerEpoch(request.broker_epoch))?;
    let first = draft.image().next_producer_id();
    let next_producer_id = ProducerId(first.0.saturating_add(BLOCK.into()));
    draft.push(ProducerIdsRecord { broker_id, broker_epoch, next_producer_id });
    Ok(AllocateProducerIdsResponse::default()
        .with_producer_id_start(KafkaProducerId(first.0))
        .with_producer_id_len(BLOCK))
}
