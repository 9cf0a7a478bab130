//! Metrics that every node has from the start of its process.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::UNIX_EPOCH;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use rustix::process::{Resource, getrlimit};

use super::Endpoints;
use super::exposition::Exposition as _;
use crate::config::BrokerConfig;

#[derive(Debug)]
pub(crate) struct ProcessCollector {
    labels: [(&'static str, String); 3],
    started_at_s: u64,
    /// The node's HTTP endpoints. The reference is weak to avoid a cycle, because the endpoints own this collector.
    endpoints: Weak<Endpoints>,
}

impl ProcessCollector {
    pub(crate) fn new(config: &BrokerConfig, endpoints: &Arc<Endpoints>) -> Self {
        Self {
            labels: [
                ("node_id", config.node_id.to_string()),
                ("roles", config.process_roles.join(",")),
                ("version", env!("CARGO_PKG_VERSION").to_owned()),
            ],
            started_at_s: UNIX_EPOCH.elapsed().unwrap_or_default().as_secs(),
            endpoints: Arc::downgrade(endpoints),
        }
    }
}

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        encoder.gauges(
            "node_info",
            "Always 1; the labels describe the node",
            [(self.labels.clone(), 1_i64)],
        )?;
        let help = "Start of the node, in seconds since the Unix epoch";
        encoder.gauge("start_time_seconds", help, self.started_at_s)?;
        let is_ready = self.endpoints.upgrade().is_some_and(|endpoints| endpoints.readiness().is_ok());
        encoder.gauge("ready", "1 while /health/ready returns 200", is_ready)?;
        let problems = self.endpoints.upgrade().map_or(0, |endpoints| endpoints.problems().len());
        encoder.gauge("problems", "Problems that leave the node ready, as /health lists them", problems)?;
        if let Some(bytes) = resident_bytes() {
            encoder.gauge("resident_memory_bytes", "Resident memory of the process", bytes)?;
        }
        let help = "The least of the machine's memory, the cgroup's limit and the address-space limit";
        encoder.gauge("memory_budget_bytes", help, crate::memory::BUDGET.bytes)?;
        if let Some(count) = open_files() {
            encoder.gauge("open_files", "Open file descriptors", count)?;
        }
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        encoder.gauge("max_open_files", "The limit on open file descriptors", limit)
    }
}

fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?;
    kib.parse::<u64>().ok()?.checked_mul(1024)
}

fn open_files() -> Option<usize> {
    Some(std::fs::read_dir("/proc/self/fd").ok()?.count())
}
