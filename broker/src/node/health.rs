//! The checks behind `/health`.

use std::sync::Arc;

use super::RunningBroker;
use crate::metrics::Health;

/// Fails while a disk is stalled or the broker cannot serve clients.
pub(super) fn probe(broker: Option<&RunningBroker>) -> Health {
    let broker = broker.map(|broker| (broker.lifecycle.standing(), broker.logs.watch_directories()));
    Arc::new(move || {
        let Some((status, directories)) = &broker else { return Ok(()) };
        if let Some(directory) = directories.borrow().iter().find(|directory| directory.stalled) {
            return Err(format!("log directory {} is stalled", directory.path.display()));
        }
        let status = *status.borrow();
        if status.can_serve() { Ok(()) } else { Err(format!("the broker is {:?}", status.state)) }
    })
}
