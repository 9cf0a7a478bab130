//! Metrics of the partitions that a broker leads, and of its copy of the metadata.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use prometheus_client::encoding::DescriptorEncoder;
use tokio::time::Instant;

use super::exposition::Exposition as _;
use crate::api::broker::Broker;

/// One follower's lag over all partitions.
#[derive(Default)]
struct Lag {
    offsets: i64,
    longest: Duration,
}

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, broker: &Broker) -> fmt::Result {
    let mut under_min_isr = 0;
    let mut at_min_isr = 0;
    let mut saturated = 0;
    let mut lags = BTreeMap::<i32, Lag>::new();
    let now = Instant::now();
    for partition in broker.replicas.partitions() {
        saturated += i64::from(partition.lacks_space());
        partition.leading(|leader| {
            under_min_isr += i64::from(!leader.has_min_isr());
            at_min_isr += i64::from(leader.isr().len() == leader.min_isr());
            for follower in leader.lags(now) {
                let lag = lags.entry(follower.replica.0).or_default();
                lag.offsets = lag.offsets.saturating_add(follower.offsets.unwrap_or_default());
                lag.longest = lag.longest.max(follower.time);
            }
        });
    }

    let help = "Partitions led by this broker with fewer in-sync replicas than min.insync.replicas";
    encoder.gauge("under_min_isr_partitions", help, under_min_isr)?;
    let help = "Partitions led by this broker with exactly min.insync.replicas in-sync replicas";
    encoder.gauge("at_min_isr_partitions", help, at_min_isr)?;
    let help = "Partitions led by this broker that refuse producers because a replica's disk is full";
    encoder.gauge("saturated_partitions", help, saturated)?;

    encoder.gauges(
        "replica_lag_offsets",
        "Offsets that a `follower` lacks, summed over the partitions that this broker leads",
        lags.iter().map(|(id, lag)| ([("follower", *id)], lag.offsets)),
    )?;
    encoder.gauges(
        "replica_lag_seconds",
        "Longest time since a `follower` was caught up with a partition that this broker leads",
        lags.iter().map(|(id, lag)| ([("follower", *id)], lag.longest.as_secs_f64())),
    )?;

    let metadata = broker.metadata.borrow().clone();
    encoder.gauge(
        "metadata_offset",
        "End of the metadata log that this broker has applied",
        metadata.offset.0,
    )?;
    let help = "Committed metadata that this broker had not applied at its last fetch";
    encoder.gauge("metadata_lag_offsets", help, (metadata.committed.0 - metadata.offset.0).max(0))
}
