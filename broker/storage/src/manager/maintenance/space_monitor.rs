//! Watches a log directory's free space, and brings a saturated directory back online.
//!
//! It has a thread of its own and no access to the logs, so neither their number nor their syncs can delay a return.

use std::sync::Arc;

use crate::directory::{LogDirectory, ReturnBackoff, State};

pub(super) struct SpaceMonitor {
    pub(super) directory: Arc<LogDirectory>,
}

impl SpaceMonitor {
    pub(super) fn round(&self, backoff: &mut ReturnBackoff) {
        let state = self.directory.state();
        if state == State::Saturated {
            self.directory.release_ballast();
            self.directory.publish_freed_space();
        }
        let Some(space) = self.directory.refresh_space() else { return };
        if state != State::Offline {
            self.directory.follow_sharers(&space);
            self.directory.extend_reserve(&space);
            self.directory.try_return(backoff, space);
        }
    }
}
