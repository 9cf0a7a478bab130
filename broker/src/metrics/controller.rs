//! Metrics of a controller: its quorum, and the cluster as its metadata describes it.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metadata::MetadataImage;
use metadata::quorum::StorageState;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::changes::{changed_partitions, is_unclean_election};
use super::exposition::Exposition as _;
use crate::api::controller::ControllerNode;

const STATES: [(StorageState, &str); 5] = [
    (StorageState::Online, "online"),
    (StorageState::Bootstrapping, "bootstrapping"),
    (StorageState::Repairing, "repairing"),
    (StorageState::Stalled, "stalled"),
    (StorageState::Failed, "failed"),
];

#[derive(Clone, Debug)]
pub(crate) struct ControllerCollector {
    controller: Arc<ControllerNode>,
    unclean_elections: Arc<AtomicU64>,
}

impl ControllerCollector {
    pub(crate) fn new(controller: Arc<ControllerNode>) -> Self {
        Self { controller, unclean_elections: Arc::default() }
    }

    /// Counts the unclean elections that are committed while this controller is active. A standby does not count
    /// them, because it may be replaying old records.
    pub(crate) async fn count_elections(self) {
        let member = self.controller.member();
        let mut committed = member.log().committed();
        let mut leadership = member.leadership();
        let mut previous: Option<Arc<MetadataImage>> = None;
        loop {
            let is_active = leadership.borrow_and_update().active;
            let image = Arc::clone(&committed.borrow_and_update().image);
            if let Some(previous) = &previous {
                let unclean =
                    changed_partitions(previous, &image).filter(|(old, new)| is_unclean_election(old, new));
                self.unclean_elections.fetch_add(unclean.count() as u64, Ordering::Relaxed);
            }
            previous = is_active.then_some(image);
            tokio::select! {
                Ok(()) = committed.changed() => {}
                Ok(()) = leadership.changed() => {}
                else => return,
            }
        }
    }

    fn encode_quorum(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let member = self.controller.member();
        let leadership = member.leadership().borrow().clone();
        let voters = member.voters();
        encoder.gauge("active", "1 on the active controller", leadership.active)?;
        encoder.gauge(
            "has_leader",
            "1 while this controller is active or in contact with the leader",
            member.has_leader(),
        )?;
        encoder.gauge(
            "leader_epoch",
            "The quorum's epoch, which grows with each election",
            leadership.epoch.0,
        )?;
        encoder.gauge("voters", "Voters of the quorum", voters.len())?;
        let leader = leadership.leader.filter(|_| leadership.active).map(|(id, _)| id);
        let followers = || voters.iter().filter(|state| leader.is_some_and(|leader| leader != state.id));
        encoder.gauges(
            "voter_lag_entries",
            "Raft log entries that a `voter` lacks; only on the active controller",
            followers().filter_map(|state| Some(([("voter", state.id.0)], state.entries_behind?))),
        )?;
        let silence =
            |voter| self.controller.since_response(voter).map_or(f64::INFINITY, |time| time.as_secs_f64());
        encoder.gauges(
            "voter_last_response_seconds",
            "Time since a `voter` responded, infinite if it never has; only on the active controller",
            followers().map(|state| ([("voter", state.id.0)], silence(&state.voter))),
        )?;
        let current = member.storage_state();
        let states = STATES.map(|(state, name)| ([("state", name)], i64::from(state == current)));
        encoder.gauges("metadata_dir_state", "1 for the current state of the metadata directory", states)?;

        let report = self.controller.latency.report();
        let calls = report.iter().map(|latency| ([("operation", latency.call.to_string())], latency));
        let help = "Time that one write or sync of the quorum's files takes";
        let times = calls.clone().map(|(labels, latency)| (labels, &latency.times));
        encoder.histograms("metadata_dir_latency_seconds", help, times)?;
        let help = "1 while the metadata directory's writes or syncs are persistently slow";
        encoder.gauges("metadata_dir_slow", help, calls.map(|(labels, it)| (labels, i64::from(it.is_slow))))
    }
}

impl Collector for ControllerCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        self.encode_quorum(&mut encoder)?;
        let committed = self.controller.member().log().committed().borrow().clone();
        encoder.gauge(
            "metadata_offset",
            "End of the committed metadata log on this controller",
            committed.end.0,
        )?;
        let image = &committed.image;
        let fenced = image.brokers().filter(|broker| broker.fenced).count();
        encoder.gauge(
            "active_brokers",
            "Registered brokers that are not fenced",
            image.brokers().count() - fenced,
        )?;
        encoder.gauge("fenced_brokers", "Registered brokers that are fenced", fenced)?;
        encoder.gauge("topics", "Topics in the cluster", image.topics().count())?;
        let partitions = || image.topics().flat_map(|topic| topic.partitions.values());
        encoder.gauge("partitions", "Partitions in the cluster", partitions().count())?;
        let offline = partitions().filter(|partition| partition.leader.is_none()).count();
        encoder.gauge("offline_partitions", "Partitions in the cluster without a leader", offline)?;
        let help = "Elections of a leader outside the ISR and the ELR, for partitions with several replicas";
        encoder.counter("unclean_elections", help, self.unclean_elections.load(Ordering::Relaxed))?;
        self.controller.request_errors.encode(&mut encoder)
    }
}
