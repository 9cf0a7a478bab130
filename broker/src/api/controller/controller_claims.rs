//! Decides whether a process that claims a controller id is the only one with that id.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

use futures::stream::{FuturesOrdered, StreamExt as _};
use metadata::quorum::Voter;
use parking_lot::Mutex;
use tokio::time::timeout;
use uuid::Uuid;
use wire::ids::BrokerId;

use super::identify::{Process, claim};
use super::peers::Peers;

const WITNESS_TIMEOUT: Duration = Duration::from_secs(3);
/// An unresponsive process, such as a paused VM, keeps its id for this long. This is the default broker
/// session timeout.
const SILENCE_MAX: Duration = Duration::from_secs(9);
/// A conflict that is not seen again is forgotten after this long.
const CONFLICT_EXPIRY: Duration = Duration::from_secs(10);

/// The decision on whether a connecting process may use the controller id that it claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Accepted,
    /// Another process with the same id may be running, so the connecting process must retry later.
    Undecided,
    /// Another running process has the same id and directory id.
    Duplicate,
}

/// What was found at the known addresses of a controller id that a connecting process claims.
enum Holder {
    Process(Process),
    /// A controller of an earlier release, which lacks the Identify API. It cannot be the connecting process, because
    /// that process has just sent an Identify request.
    Unidentified,
    /// An address that neither responds nor refuses the connection.
    Silent,
    Nobody,
}

/// Tracks the controller ids that connecting processes claim, to detect duplicates.
#[derive(Debug, Default)]
pub(super) struct ControllerClaims {
    /// For each controller id whose current process is unresponsive: the incarnation id of the latest process to ask
    /// for the id, and when it first asked.
    waiting: Mutex<BTreeMap<BrokerId, (Uuid, Instant)>>,
    /// When a second process last claimed each id.
    conflicts: Mutex<BTreeMap<BrokerId, Instant>>,
}

impl ControllerClaims {
    pub(super) async fn decide(&self, peers: &Peers, claimant: &Process, stored: Option<&Voter>) -> Decision {
        let id = BrokerId(claimant.id);
        let arrived_at = Instant::now();
        let own = Some(peers.own()).filter(|own| own.id == claimant.id && !own.is_withdrawn);
        let linked = peers.linked(id, stored).filter(|linked| linked.incarnation == claimant.incarnation);
        let holder = match own.or(linked) {
            Some(process) => Holder::Process(process),
            None => find_holder(peers, claimant, stored).await,
        };

        match holder {
            Holder::Process(holder) if holder.incarnation == claimant.incarnation => {
                self.waiting.lock().remove(&id);
            }
            Holder::Process(holder) if holder.directory == claimant.directory => {
                if self.conflicts.lock().insert(id, Instant::now()).is_none() {
                    tracing::warn!(controller = %id, address = claimant.address, "refusing a copy of a running controller");
                }
                return Decision::Duplicate;
            }
            // The running process has the same node id but another directory id, so the connecting process is on a
            // new disk rather than a copy. Accepting it is safe: it counts as a separate voter, which must be added
            // with `kafka-metadata-quorum`.
            Holder::Process(_) => return Decision::Accepted,
            Holder::Unidentified => return Decision::Undecided,
            Holder::Silent if self.first_silence(claimant, arrived_at).elapsed() < SILENCE_MAX => {
                return Decision::Undecided;
            }
            Holder::Silent | Holder::Nobody => {}
        }
        if !claimant.is_withdrawn {
            peers.accept(claimant, stored);
        }
        Decision::Accepted
    }

    fn first_silence(&self, claimant: &Process, now: Instant) -> Instant {
        let mut waiting = self.waiting.lock();
        let entry = waiting.entry(BrokerId(claimant.id)).or_insert((claimant.incarnation, now));
        if entry.0 != claimant.incarnation {
            *entry = (claimant.incarnation, now);
        }
        entry.1
    }

    /// Returns the controller ids that a duplicate process has tried to use within `CONFLICT_EXPIRY`.
    pub(super) fn conflicts(&self) -> Vec<BrokerId> {
        let mut conflicts = self.conflicts.lock();
        conflicts.retain(|_, at| at.elapsed() < CONFLICT_EXPIRY);
        conflicts.keys().copied().collect()
    }
}

/// Finds the process that is currently running with the node id of `claimant`. Probes all known addresses of that id
/// concurrently, and returns the result from the most trusted address where the controller is or may be running.
async fn find_holder(peers: &Peers, claimant: &Process, stored: Option<&Voter>) -> Holder {
    let probe = async |address: String| {
        let verdict = async { claim(&peers.connect(&address).await?, None).await };
        match timeout(WITNESS_TIMEOUT, verdict).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(Some(verdict)) if verdict.receiver.is_namesake_of(claimant) => {
                Holder::Process(verdict.receiver)
            }
            Ok(None) => Holder::Unidentified,
            Err(error) if error.kind() == ErrorKind::TimedOut => Holder::Silent,
            Ok(Some(_)) | Err(_) => Holder::Nobody,
        }
    };
    let mut holders: FuturesOrdered<_> = peers.witnesses(claimant, stored).into_iter().map(probe).collect();
    while let Some(holder) = holders.next().await {
        if !matches!(holder, Holder::Nobody) {
            return holder;
        }
    }
    Holder::Nobody
}
