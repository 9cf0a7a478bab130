//! The state of a controller, for probes and metrics.

use std::time::{Duration, Instant};

use metadata::quorum::{Member, StorageState, Voter};

use super::ControllerNode;

impl ControllerNode {
    /// Returns an error with the reason if this controller is not taking part in the quorum.
    pub(crate) fn health(&self) -> Result<(), String> {
        self.conflict().map_or(Ok(()), Err)?;
        let reason = match self.member.storage_state() {
            StorageState::Online | StorageState::Bootstrapping => return Ok(()),
            StorageState::Repairing => "is being repaired from the other controllers",
            StorageState::Stalled => "is stalled",
            StorageState::Failed => "has failed",
        };
        Err(format!("the controller's metadata directory {reason}"))
    }

    /// Returns a message for the operator if this controller has left the quorum because another process has the same
    /// node id.
    pub(crate) fn conflict(&self) -> Option<String> {
        (self.peers.is_withdrawn() || (self.peers.was_refused() && !self.member.has_leader())).then(|| {
            format!(
                "another process was running as controller {}, and one of the two is a copy; this one stays out of \
                 the quorum until it is restarted",
                self.id
            )
        })
    }

    /// The problems that need an operator but do not stop this controller.
    pub(crate) fn problems(&self) -> Vec<String> {
        let brokers = self.broker_claims.conflicts(Instant::now());
        let brokers = brokers.into_iter().map(|id| format!("two processes claim to be broker {id}"));
        let controllers = self
            .controller_claims
            .conflicts()
            .into_iter()
            .map(|id| format!("two processes claim to be controller {id}"));
        let differences = self.peers.address_differences(&self.member.voters());
        let differences = differences.into_iter().map(|(id, configured, stored)| {
            format!("node {} has controller {id} at {configured}, the quorum at {stored}", self.id)
        });
        let slow = self.latency.problem();
        let slow =
            slow.map(|what| format!("the metadata directory of controller {} is slow: {what}", self.id));
        brokers.chain(controllers).chain(differences).chain(slow).collect()
    }

    pub(crate) fn member(&self) -> &Member {
        &self.member
    }

    /// The time since another voter responded to this controller, if it ever has.
    pub(crate) fn since_response(&self, voter: &Voter) -> Option<Duration> {
        Some(self.contacts.responded_at(voter)?.elapsed())
    }
}
