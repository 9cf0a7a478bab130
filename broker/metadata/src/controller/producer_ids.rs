//! Blocks of producer ids for brokers (KIP-730).
//!
//! Logs remember producer ids, and take a new producer's records for duplicates if it gets an old id. So a block starts
//! at the time in microseconds, beyond those of a history that was lost or that a restore from backup left behind.

use std::time::{SystemTime, UNIX_EPOCH};

use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, ProducerId as KafkaProducerId,
};
use wire::ids::{BrokerEpoch, BrokerId, ProducerId};
use wire::records::metadata::ProducerIdsRecord;

use super::draft::{ApiError, Draft};

const BLOCK: i32 = 1000;
/// Ids that are further ahead of the clock than this mean that the clock is wrong, or once was.
const AHEAD_MICROS_MAX: i64 = 1_000_000;
/// The most ids that are skipped then.
const GAP_MAX: i64 = 1 << 30;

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
    let first = first_unused(draft.image().next_producer_id(), draft.rules.time());
    let next_producer_id = ProducerId(first.0.saturating_add(BLOCK.into()));
    draft.push(ProducerIdsRecord { broker_id, broker_epoch, next_producer_id });
    Ok(AllocateProducerIdsResponse::default()
        .with_producer_id_start(KafkaProducerId(first.0))
        .with_producer_id_len(BLOCK))
}

fn first_unused(next: ProducerId, now: SystemTime) -> ProducerId {
    let micros = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros());
    let micros = i64::try_from(micros).unwrap_or(0);
    if next.0.saturating_sub(micros) > AHEAD_MICROS_MAX {
        // The clock still gives each history a different gap.
        return ProducerId(next.0.saturating_add(micros % GAP_MAX));
    }
    ProducerId(next.0.max(micros))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn two_histories_get_different_blocks_even_with_a_clock_that_is_behind() {
        let at = |seconds: u64| UNIX_EPOCH + Duration::from_secs(1_800_000_000 + seconds);
        for next in [0, 1 << 60].map(ProducerId) {
            let [original, restored] = [0, 1].map(|seconds| first_unused(next, at(seconds)).0);
            assert!(original.min(restored) >= next.0 && original.abs_diff(restored) >= BLOCK as u64);
        }
    }
}
