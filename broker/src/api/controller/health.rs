//! The state of a controller, for probes and metrics.

use std::time::Duration;

use metadata::quorum::{Member, StorageState, Voter};
use storage::now_ms;

use super::ControllerNode;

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

    pub(crate) fn member(&self) -> &Member {
        &self.member
    }

    /// The time since another voter responded to this controller, if it ever has.
    pub(crate) fn since_response(&self, voter: &Voter) -> Option<Duration> {
        let time_ms = now_ms().saturating_sub(self.contacts.responded_at_ms(voter)?);
        Some(Duration::from_millis(time_ms.try_into().unwrap_or_default()))
    }
}
