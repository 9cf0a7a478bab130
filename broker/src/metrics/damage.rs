//! Metrics of damaged logs and of the scrubber.

use std::fmt;

use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use storage::{Damage, LogManager, PartitionLog};

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, logs: &LogManager) -> fmt::Result {
    let partitions = logs.partitions();
    let damaged: Vec<_> = partitions.iter().map(PartitionLog::damage).filter(|it| !it.is_empty()).collect();
    let ranges = || damaged.iter().flatten();
    let offsets = |it: &Damage| it.offsets.end.0 - it.offsets.start.0;
    let unrepairable = ranges().filter(|damage| damage.is_unrepairable).map(offsets).sum();
    let replicas = (damaged.len() + logs.unopenable().len()) as i64;
    for (name, help, value) in [
        ("damaged_replicas", "Replicas that have damaged records or cannot be opened", replicas),
        ("damaged_offsets", "Offsets whose records are damaged on this broker", ranges().map(offsets).sum()),
        ("unrepairable_offsets", "Damaged offsets that no reachable replica has", unrepairable),
    ] {
        encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)?;
    }
    let found = partitions.iter().map(PartitionLog::damage_count).sum();
    for (name, help, value) in [
        ("damage_found", "Damaged ranges found in the current replicas, repaired ones included", found),
        ("scrubbed_bytes", "Bytes that the scrubber has verified", logs.scrubbed_bytes()),
        ("scrub_passes", "Completed passes of the scrubber over a log directory", logs.scrub_passes()),
    ] {
        let mut counter = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        counter.encode_counter::<NoLabelSet, _, u64>(&value, None)?;
    }
    Ok(())
}
