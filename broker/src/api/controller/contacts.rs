//! Records when the other controllers last responded to this one.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use metadata::quorum::{CallError, Voter};
use parking_lot::Mutex;

use super::peers::address_of as address;

/// RPC failures are logged only after lasting this long. Brief ones are normal while a controller joins the
/// quorum.
const GRACE: Duration = Duration::from_secs(3);

/// When each other controller last responded, by address.
#[derive(Debug, Default)]
pub(super) struct Contacts(Mutex<BTreeMap<String, Contact>>);

#[derive(Debug)]
struct Contact {
    responded_at: Instant,
    is_lost: bool,
}

impl Contacts {
    pub(super) fn responded(&self, voter: &Voter) {
        let address = address(voter);
        let contact = Contact { responded_at: Instant::now(), is_lost: false };
        let previous = self.0.lock().insert(address.clone(), contact);
        if previous.is_some_and(|previous| previous.is_lost) {
            tracing::info!(address, "a controller responds again");
        }
    }

    /// Records a failed RPC, and logs once that the controller is unreachable. A controller that has never
    /// responded is not logged, because it may still be starting.
    pub(super) fn failed(&self, voter: &Voter, error: &CallError) {
        let address = address(voter);
        if let Some(contact) = self.0.lock().get_mut(&address)
            && contact.responded_at.elapsed() > GRACE
            && !std::mem::replace(&mut contact.is_lost, true)
        {
            tracing::warn!(address, %error, "lost contact with a controller");
        }
    }

    /// The time of the last response of a voter.
    pub(super) fn responded_at(&self, voter: &Voter) -> Option<Instant> {
        self.0.lock().get(&address(voter)).map(|contact| contact.responded_at)
    }
}
