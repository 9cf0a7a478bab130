//! When a member stands for election.
//!
//! Raft has each candidate draw its timeout anew, so that two who have split the vote do not do it again (section 5.2). openraft
//! draws once in a member's life: two with like timeouts can stand against each other for minutes. So it gets the shortest
//! timeout here, and the rest is drawn for each candidacy, from a source that a simulation can seed.

use std::time::Duration;

use openraft::{Raft, ServerState};
use rand::RngExt as _;
use rand::rngs::StdRng;

use super::Types;

/// The shortest time between two candidacies, in heartbeats. A silent leader is waited for twice as long.
pub(super) const TIMEOUT_HEARTBEATS: u32 = 5;

/// Keeps a member from standing for one to two timeouts after each candidacy. Runs until openraft stops.
pub(super) async fn stagger(raft: &Raft<Types>, heartbeat: Duration, random: &mut StdRng) {
    let timeout = heartbeat * TIMEOUT_HEARTBEATS;
    let mut metrics = raft.metrics();
    loop {
        let term = metrics.borrow().current_term;
        if metrics
            .wait_for(|seen| seen.current_term != term && seen.state == ServerState::Candidate)
            .await
            .is_err()
        {
            return;
        }
        raft.runtime_config().elect(false);
        tokio::time::sleep(random.random_range(timeout..=2 * timeout)).await;
        raft.runtime_config().elect(true);
    }
}
