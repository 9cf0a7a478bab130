//! What a node does or waits for, from its start on.

use std::sync::Arc;

use super::{RunningBroker, RunningController, health};
use crate::lifecycle::State;

/// How far a node has come. Each text is a line for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The node works on its own files and ports, and may still fail to start.
    Loading(String),
    /// The node has done what it can alone, and finds no leader of the controller quorum.
    NoLeader(String),
    /// The quorum has a leader, and the node is not yet a working member of the cluster.
    Joining(String),
    /// The node has joined the cluster, whatever has happened since.
    Running(String),
}

impl Stage {
    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Loading(text) | Self::NoLeader(text) | Self::Joining(text) | Self::Running(text) => text,
        }
    }
}

/// Tells a node's current stage.
pub(crate) type Progress = Arc<dyn Fn() -> Stage + Send + Sync>;

pub(crate) fn loading(step: &'static str) -> Progress {
    Arc::new(move || Stage::Loading(step.to_owned()))
}

/// The progress of a broker that has loaded its logs, and looks for the quorum at `controllers`.
pub(super) fn of_joining_broker(broker: &RunningBroker, controllers: &[String]) -> Progress {
    let lifecycle = &broker.lifecycle;
    let (quorum, identity) = (lifecycle.controllers(), lifecycle.identity());
    let (status, metadata) = (lifecycle.broker_status(), lifecycle.metadata());
    let addresses = controllers.join(", ");
    Arc::new(move || {
        if !quorum.has_active() {
            return Stage::NoLeader(format!(
                "waiting for the controller quorum: no leader answers at {addresses}. Start a majority of the \
                 controllers; if they run, see the log"
            ));
        }
        let step = match (identity.conflict(), status.borrow().state) {
            (Some(conflict), _) => format!("register the broker: {conflict}"),
            (None, State::Registering) => "register the broker".to_owned(),
            (None, _) if !metadata.borrow().is_caught_up() => "send the metadata".to_owned(),
            (None, _) => "unfence the broker".to_owned(),
        };
        Stage::Joining(format!("waiting for the controller to {step}"))
    })
}

/// The progress of a node whose start has returned. A controller does not wait for its quorum before that.
pub(super) fn of_started(controller: Option<&RunningController>, broker: Option<&RunningBroker>) -> Progress {
    let probe = health::probe(controller, broker);
    let quorum = broker.map(|broker| broker.lifecycle.controllers());
    let has_leader = controller.map(health::has_leader);
    Arc::new(move || match (&quorum, probe()) {
        (Some(_), Err(reason)) => Stage::Running(format!("not ready: {reason}")),
        (Some(quorum), Ok(())) if !quorum.has_active() => {
            Stage::Running("running, but no leader of the controller quorum answers".to_owned())
        }
        (None, health) if has_leader.as_ref().is_some_and(|check| check().is_err()) => {
            let advice = "Start a majority of the controllers, or add this one as a voter";
            let reason = health.err().unwrap_or_else(|| format!("there is no leader. {advice}"));
            Stage::NoLeader(format!("waiting for the controller quorum: {reason}"))
        }
        (None, Err(reason)) => Stage::Joining(format!("not ready: {reason}")),
        (_, Ok(())) => Stage::Running("running".to_owned()),
    })
}
