//! The checks behind `/health` and `/health/ready`.

use std::sync::Arc;

use storage::{DirectoryStatus, DirectoryUnavailable, LogManager};
use wire::ids::BrokerId;

use super::{RunningBroker, RunningController};
use crate::metrics::{Health, Problems};
use crate::network::{Admission, NodeSecurity};

/// Returns the node's health check. The check fails while a disk is stalled, no log directory works, the controller is out of its quorum, or
/// the broker cannot serve clients.
pub(super) fn probe(controller: Option<&RunningController>, broker: Option<&RunningBroker>) -> Health {
    let controller = controller.map(|running| Arc::clone(&running.controller));
    let broker = broker.map(|broker| (broker.lifecycle.broker_status(), broker.logs.watch_directories()));
    Arc::new(move || {
        controller.as_ref().map_or(Ok(()), |controller| controller.health())?;
        let Some((status, directories)) = &broker else { return Ok(()) };
        if let Some(directory) = directories.borrow().iter().find(|directory| directory.stalled) {
            return Err(format!("log directory {} is stalled", directory.path.display()));
        }
        if let Some(failure) = failure_of_all(&directories.borrow()) {
            return Err(format!("no log directory works: {failure}"));
        }
        let status = *status.borrow();
        if status.can_serve() { Ok(()) } else { Err(format!("the broker is {:?}", status.state)) }
    })
}

/// What is wrong with the first directory, if none is online or saturated.
fn failure_of_all(directories: &[DirectoryStatus]) -> Option<DirectoryUnavailable> {
    if directories.iter().any(|directory| directory.state.accepts_administration()) {
        return None;
    }
    directories.first()?.unavailable()
}

/// Returns a health check that fails while the controller has no contact with a quorum leader.
pub(super) fn has_leader(running: &RunningController) -> Health {
    let controller = Arc::clone(&running.controller);
    Arc::new(move || match controller.member().has_leader() {
        true => Ok(()),
        false => Err("the controller quorum has no leader".to_owned()),
    })
}

/// Returns a callback that lists a broker's problems: another process using its id, and any problems reported by
/// the active controller, the broker's coordinators or its replicas.
pub(super) fn problems(broker: &RunningBroker) -> Problems {
    let identity = broker.lifecycle.identity();
    let coordinators = Arc::clone(&broker.coordinators);
    let replicas = Arc::clone(&broker.replicas);
    Arc::new(move || {
        identity
            .conflict()
            .into_iter()
            .chain(identity.controller_problems())
            .chain(coordinators.problems())
            .chain(replicas.problems())
            .collect()
    })
}

/// Returns a callback that lists the log directories whose disks are persistently slow.
pub(super) fn of_slow_directories(logs: &Arc<LogManager>, broker: BrokerId) -> Problems {
    let logs = Arc::clone(logs);
    Arc::new(move || {
        let slow = logs.slow_directories().into_iter();
        slow.map(|(path, what)| {
            format!("log directory {} of broker {broker} is slow: {what}", path.display())
        })
        .collect()
    })
}

/// Returns a callback that lists the listeners that could not reload their security settings, or refuse connections.
pub(super) fn of_listeners(security: &Arc<NodeSecurity>, admissions: [&Arc<Admission>; 2]) -> Problems {
    let (security, admissions) = (Arc::clone(security), admissions.map(Arc::clone));
    Arc::new(move || {
        let refusals = admissions.iter().flat_map(|admission| admission.refusals.problems());
        security.problems().into_iter().chain(refusals).collect()
    })
}
