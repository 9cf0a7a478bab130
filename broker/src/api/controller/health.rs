//! The state of a controller's storage in `/metrics` and `/health`.

use std::fmt;
use std::sync::Arc;

use metadata::quorum::StorageState;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use super::ControllerNode;

const STATES: [(StorageState, &str); 5] = [
    (StorageState::Online, "online"),
    (StorageState::Bootstrapping, "bootstrapping"),
    (StorageState::Repairing, "repairing"),
    (StorageState::Stalled, "stalled"),
    (StorageState::Failed, "failed"),
];

impl ControllerNode {
    /// The reason why the controller's storage keeps it out of the quorum, if it does.
    pub(crate) fn health(&self) -> Result<(), String> {
        let reason = match self.member.storage_state() {
            StorageState::Online | StorageState::Bootstrapping => return Ok(()),
            StorageState::Repairing => "is being repaired from the other controllers",
            StorageState::Stalled => "is stalled",
            StorageState::Failed => "has failed",
        };
        Err(format!("the controller's metadata directory {reason}"))
    }
}

#[derive(Debug)]
pub(crate) struct ControllerCollector(pub(crate) Arc<ControllerNode>);

impl Collector for ControllerCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let member = &self.0.member;
        let active = i64::from(member.leadership().borrow().active);
        encoder
            .encode_descriptor("active", "1 on the active controller", None, MetricType::Gauge)?
            .encode_gauge(&active)?;
        let help = "1 for the current state of the metadata directory";
        let mut family = encoder.encode_descriptor("metadata_dir_state", help, None, MetricType::Gauge)?;
        let current = member.storage_state();
        STATES.into_iter().try_for_each(|(state, name)| {
            family.encode_family(&[("state", name)])?.encode_gauge(&i64::from(state == current))
        })
    }
}
