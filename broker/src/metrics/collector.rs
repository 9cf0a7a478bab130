//! Metrics that are computed at each scrape.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use metadata::{Holds, Movement};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet};
use prometheus_client::metrics::MetricType;
use storage::{DirectoryStatus, IoTimes};

use super::exposition::Exposition as _;
use crate::api::broker::Broker;
use crate::network::Admission;

/// Collects metrics on a broker's log directories, partitions and queues.
pub struct BrokerCollector {
    /// The broker.
    pub broker: Arc<Broker>,
    /// The source of the broker's connection metrics.
    pub admission: Arc<Admission>,
}

impl fmt::Debug for BrokerCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BrokerCollector").finish_non_exhaustive()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DirectoryLabel {
    path: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabel {
    path: String,
    state: &'static str,
}

/// The counts of this broker's partitions, by state.
#[derive(Debug, Default)]
struct Partitions {
    replicas: i64,
    leaders: i64,
    under_replicated: i64,
    offline: i64,
}

impl Partitions {
    fn count(broker: &Broker) -> Self {
        let mut counted = Self::default();
        let me = broker.node_id;
        for partition in broker.image().topics().flat_map(|topic| topic.partitions.values()) {
            let is_leader = partition.leader == Some(me);
            counted.replicas += i64::from(partition.replicas.contains(&me));
            counted.leaders += i64::from(is_leader);
            counted.under_replicated +=
                i64::from(is_leader && partition.isr.len() < partition.replicas.len());
            counted.offline += i64::from(partition.leader.is_none());
        }
        counted
    }
}

impl Collector for BrokerCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let partitions = Partitions::count(&self.broker);
        encoder.gauge("partitions", "Replicas on this broker", partitions.replicas)?;
        encoder.gauge("leaders", "Partitions that this broker leads", partitions.leaders)?;
        let help = "Partitions led by this broker whose ISR is smaller than their replica set";
        encoder.gauge("under_replicated_partitions", help, partitions.under_replicated)?;
        encoder.gauge(
            "offline_partitions",
            "Partitions in the cluster without a leader",
            partitions.offline,
        )?;
        encode_admission(&mut encoder, &self.admission)?;
        let strays = self.broker.logs.strays(|_| true);
        encoder.gauge(
            "stray_logs",
            "Logs kept on disk that the metadata does not account for",
            strays.len(),
        )?;
        let stray_bytes: u64 = strays.iter().map(|stray| stray.size_bytes).sum();
        encoder.gauge("stray_log_bytes", "Size of the stray logs", stray_bytes)?;
        self.broker.request_errors.encode(&mut encoder)?;
        super::replication::encode(&mut encoder, &self.broker)?;
        super::producers::encode(&mut encoder, &self.broker)?;
        super::topics::encode(&mut encoder, &self.broker.replicas)?;
        encode_io_times(&mut encoder, &self.broker.logs.io_times())?;
        super::damage::encode(&mut encoder, &self.broker.logs)?;
        super::pressure::encode(&mut encoder, &self.broker.pressure)?;
        super::tiering::encode(&mut encoder, &self.broker)?;
        encode_holds(&mut encoder, &Holds::of(&self.broker.image()))?;
        encode_directories(&mut encoder, &self.broker.logs.directories())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct MovementLabel {
    movement: &'static str,
}

fn encode_holds(encoder: &mut DescriptorEncoder<'_>, holds: &Holds) -> fmt::Result {
    let help = "1 for a kind of movement that is paused";
    let now = SystemTime::now();
    let mut family = encoder.encode_descriptor("movement_held", help, None, MetricType::Gauge)?;
    for movement in Movement::ALL {
        let label = MovementLabel { movement: movement.name() };
        family.encode_family(&label)?.encode_gauge(&i64::from(holds.has(movement, now)))?;
    }
    Ok(())
}

fn encode_directories(encoder: &mut DescriptorEncoder<'_>, directories: &[DirectoryStatus]) -> fmt::Result {
    let mut states = encoder.encode_descriptor(
        "log_directory_state",
        "1 for the state that a log directory is in",
        None,
        MetricType::Gauge,
    )?;
    for directory in directories {
        let current = directory.state_name();
        for name in ["online", "saturated", "offline", "detached", "stalled"] {
            let label = StateLabel { path: directory.path.display().to_string(), state: name };
            states.encode_family(&label)?.encode_gauge(&i64::from(current == name))?;
        }
    }

    type Measure = (&'static str, &'static str, fn(&DirectoryStatus) -> u64);
    let gauges: [Measure; 5] = [
        ("log_directory_total_bytes", "Size of a log directory's filesystem", |directory| {
            directory.total_bytes
        }),
        (
            "log_directory_usable_bytes",
            "Free bytes available to the broker in a log directory",
            |directory| directory.usable_bytes,
        ),
        ("log_directory_ballast_bytes", "Size of a log directory's ballast", |directory| {
            directory.ballast_bytes
        }),
        (
            "log_directory_detached_logs",
            "Logs in a directory whose files were deleted or replaced",
            |directory| directory.detached_logs as u64,
        ),
        ("log_directory_cordoned", "1 for a log directory that takes no new replicas", |directory| {
            directory.cordoned.unwrap_or_default().into()
        }),
    ];
    for (name, help, value) in gauges {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for directory in directories {
            let label = DirectoryLabel { path: directory.path.display().to_string() };
            family
                .encode_family(&label)?
                .encode_gauge(&i64::try_from(value(directory)).unwrap_or(i64::MAX))?;
        }
    }

    let counters: [Measure; 2] = [
        ("log_directory_saturated", "Times that a log directory became saturated", |directory| {
            directory.saturated_count
        }),
        ("log_directory_relieved", "Times that a saturated log directory came back online", |directory| {
            directory.relieved_count
        }),
    ];
    for (name, help, value) in counters {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for directory in directories {
            let label = DirectoryLabel { path: directory.path.display().to_string() };
            family
                .encode_family(&label)?
                .encode_counter::<DirectoryLabel, _, u64>(&value(directory), None)?;
        }
    }
    Ok(())
}

fn encode_io_times(encoder: &mut DescriptorEncoder<'_>, directories: &[IoTimes]) -> fmt::Result {
    let labels = |directory: &IoTimes, operation: String| {
        [("path", directory.path.display().to_string()), ("operation", operation)]
    };
    let jobs = directories.iter().flat_map(|it| {
        [("read", &it.reads), ("write", &it.writes)].map(|(job, times)| (labels(it, job.to_owned()), times))
    });
    let help =
        "Time that a log directory's I/O threads spend on one read, or on the queued writes of one log";
    encoder.histograms("log_directory_io_time_seconds", help, jobs)?;

    let calls = directories
        .iter()
        .flat_map(|it| it.calls.iter().map(move |latency| (labels(it, latency.call.to_string()), latency)));
    let help = "Time that one write or sync system call takes in a log directory";
    let times = calls.clone().map(|(labels, latency)| (labels, &latency.times));
    encoder.histograms("log_directory_latency_seconds", help, times)?;
    let help = "1 while a log directory's writes or syncs are persistently slow";
    encoder.gauges("log_directory_slow", help, calls.map(|(labels, it)| (labels, i64::from(it.is_slow))))
}

/// Collects the connection metrics of a controller-only node.
#[derive(Debug)]
pub(crate) struct AdmissionCollector(pub(crate) Arc<Admission>);

impl Collector for AdmissionCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        encode_admission(&mut encoder, &self.0)
    }
}

fn encode_admission(encoder: &mut DescriptorEncoder<'_>, admission: &Admission) -> fmt::Result {
    encoder.gauge("connections", "Open connections", admission.connections())?;
    let help = "Memory of requests in flight and of unsent responses";
    encoder.gauge("queued_request_bytes", help, admission.queued_bytes())
}
