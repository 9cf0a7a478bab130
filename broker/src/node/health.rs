//! The checks behind `/health`.

use std::sync::Arc;

use super::{RunningBroker, RunningController};
use crate::metrics::Health;

/// Fails while a disk is stalled, the controller is out of its quorum, or the broker cannot serve clients.
pub(super) fn probe(controller: Option<&RunningController>, broker: Option<&RunningBroker>) -> Health {
    let controller = controller.map(RunningController::health);
    let broker = broker.map(|broker| (broker.lifecycle.broker_status(), broker.logs.watch_directories()));
    Arc::new(move || {
        controller.as_ref().map_or(Ok(()), |health| health())?;
        let Some((status, directories)) = &broker else { return Ok(()) };
        if let Some(directory) = directories.borrow().iter().find(|directory| directory.stalled) {
            return Err(format!("log directory {} is stalled", directory.path.display()));
        }
        let status = *status.borrow();
        if status.can_serve() { Ok(()) } else { Err(format!("the broker is {:?}", status.state)) }
    })
}
