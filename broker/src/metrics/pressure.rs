//! Metrics of log directories that are filling.

use std::fmt;
use std::sync::atomic::Ordering;

use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

use crate::pressure::Pressure;
use crate::pressure::report::DirectoryPressure;

type Measure = (&'static str, &'static str, fn(&DirectoryPressure) -> Option<i64>);

const GAUGES: [Measure; 7] = [
    (
        "log_directory_fill_bytes_per_second",
        "Growth of the used space of a log directory's filesystem, by `path`; negative while it shrinks",
        |directory| Some(directory.forecast.fill_bytes_per_second.unwrap_or_default()),
    ),
    (
        "log_directory_time_to_full_seconds",
        "Estimated time until a log directory is full, by `path`; absent while it is not filling",
        |directory| directory.forecast.seconds_to_full?.try_into().ok(),
    ),
    (
        "log_directory_watermark_level",
        "Highest watermark that a log directory's bytes or inodes have passed, by `path`: 0 none, 1 low, 2 high, 3 critical",
        |directory| Some(directory.level as i64),
    ),
    (
        "log_directory_total_inodes",
        "Inodes of a log directory's filesystem, by `path`; absent where it has no fixed number",
        |directory| directory.inodes?.total.try_into().ok(),
    ),
    (
        "log_directory_free_inodes",
        "Free inodes of a log directory's filesystem, by `path`; absent where it has no fixed number",
        |directory| directory.inodes?.free.try_into().ok(),
    ),
    (
        "log_directory_time_to_no_inodes_seconds",
        "Estimated time until a log directory has no free inodes, by `path`; absent while their use does not grow",
        |directory| directory.inodes?.seconds_to_full?.try_into().ok(),
    ),
    (
        "log_directory_reserved_bytes",
        "Space reserved in a log directory for replicas that move there automatically, by `path`",
        |directory| directory.reserved_bytes.try_into().ok(),
    ),
];

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, pressure: &Pressure) -> fmt::Result {
    let directories = pressure.report().directories;
    let path = |directory: &DirectoryPressure| ("path", directory.path.display().to_string());
    for (name, help, value) in GAUGES {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (directory, value) in directories.iter().filter_map(|it| Some((it, value(it)?))) {
            family.encode_family(&[path(directory)])?.encode_gauge(&value)?;
        }
    }

    let name = "log_directory_topic_growth_bytes_per_second";
    let help = "Growth of the five fastest-growing topics in a log directory, by `path` and `topic`";
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for directory in &directories {
        for growing in &directory.forecast.growing_topics {
            let labels = [path(directory), ("topic", growing.topic.clone())];
            family.encode_family(&labels)?.encode_gauge(&growing.bytes_per_second.cast_signed())?;
        }
    }

    let counters = &pressure.counters;
    for (name, help, value) in [
        (
            "pressure_throttled_requests",
            "Produce requests delayed by disk pressure",
            &counters.throttled_requests,
        ),
        (
            "pressure_completed_moves",
            "Replicas moved away because of disk pressure",
            &counters.completed_moves,
        ),
        (
            "pressure_cancelled_moves",
            "Automatic replica moves that were cancelled",
            &counters.cancelled_moves,
        ),
        (
            "pressure_deleted_bytes",
            "Bytes deleted ahead of retention under disk pressure",
            &counters.deleted_bytes,
        ),
    ] {
        let mut counter = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        counter.encode_counter::<NoLabelSet, _, u64>(&value.load(Ordering::Relaxed), None)?;
    }
    Ok(())
}
