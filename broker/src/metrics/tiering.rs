//! Tiered storage metrics. They are exported only if tiered storage is enabled.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use tiered::{Operation, OperationCounts};

use crate::api::broker::Broker;

type Counter = (&'static str, &'static str, fn(&OperationCounts) -> f64);

const COUNTERS: [Counter; 4] = [
    ("remote_storage_requests", "Requests to remote storage, by `operation`", |it| it.requests as f64),
    ("remote_storage_errors", "Requests to remote storage that failed or timed out, by `operation`", |it| {
        it.errors as f64
    }),
    (
        "remote_storage_transferred_bytes",
        "Bytes read from and written to remote storage, by `operation`",
        |it| it.bytes as f64,
    ),
    ("remote_storage_request_seconds", "Time taken by requests to remote storage, by `operation`", |it| {
        it.time.as_secs_f64()
    }),
];

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, broker: &Broker) -> fmt::Result {
    let Some(tiering) = &broker.tiering else { return Ok(()) };
    for (name, help, value) in COUNTERS {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for operation in Operation::ALL {
            let labels = [("operation", operation.name())];
            let value = value(&tiering.tier().counts(operation));
            family
                .encode_family(&labels)?
                .encode_counter::<prometheus_client::encoding::NoLabelSet, _, f64>(&value, None)?;
        }
    }
    let report = tiering.report(&broker.replicas);
    for (name, help, value) in [
        (
            "remote_storage_up",
            "1 if the latest request of each kind to remote storage succeeded",
            u64::from(report.error.is_none()),
        ),
        (
            "remote_storage_segments",
            "Remote segments of the partitions that this broker leads",
            report.segments,
        ),
        ("remote_storage_size_bytes", "Size of those segments", report.size_bytes),
        (
            "remote_storage_copy_lag_bytes",
            "Size of the closed segments of those partitions that have no remote copy",
            report.lag_bytes,
        ),
        (
            "remote_storage_failing_replicas",
            "Replicas with unreadable remote records, or that cannot copy although the store works",
            report.failing_replicas,
        ),
    ] {
        encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value.cast_signed())?;
    }
    Ok(())
}
