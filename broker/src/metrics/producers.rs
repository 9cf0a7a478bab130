//! Metrics of producer state and open transactions, which both hold disk space.

use std::fmt;

use coordinator::transaction::Status;
use prometheus_client::encoding::DescriptorEncoder;
use storage::PartitionLog;

use super::exposition::Exposition as _;
use crate::api::broker::Broker;

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, broker: &Broker) -> fmt::Result {
    let logs = broker.logs.partitions();
    let help = "Producer ids that the replicas on this broker have state for, counted once in each replica";
    encoder.gauge("producer_ids", help, logs.iter().map(PartitionLog::producer_count).sum::<usize>())?;

    // Find the oldest open transaction using both the coordinators and the partition logs. Only the coordinators know
    // when a transaction began, and only the logs know about hanging transactions.
    let coordinated = broker.coordinators.all_transactions(|transactions, now| {
        let open =
            transactions.iter().filter(|(_, it)| matches!(it.status, Status::Ongoing | Status::Prepare(_)));
        Vec::from_iter(open.filter_map(|(_, it)| Some(now - it.started_at?)).max())
    });
    let coordinated_s =
        coordinated.unwrap_or_default().into_iter().map(|age_ms| u64::try_from(age_ms / 1000).unwrap_or(0));
    let stored_s = logs.iter().filter_map(PartitionLog::open_transaction_age).map(|age| age.as_secs());
    let help =
        "Age of the oldest open transaction that this broker coordinates or has records of; 0 without any";
    encoder.gauge(
        "oldest_open_transaction_age_seconds",
        help,
        coordinated_s.chain(stored_s).max().unwrap_or(0),
    )
}
