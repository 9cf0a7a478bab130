//! Ends the term of a leader that only a minority follows. Those followers deny every pre-vote, so among four or more
//! voters a connected majority could not elect another. Among fewer, one follower already makes a majority.

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::ServerState;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::format::records::Membership;
use super::ids::broker_id;
use super::instance::{Instance, leads_majority};
use super::publish::CHECK_QUORUM_HEARTBEATS;
use super::supervisor::Supervisor;
use super::{Transport, network};

/// An inactive leader asks the voters whom they follow after this many heartbeats, and waits as long for them.
const MINORITY_HEARTBEATS: u32 = 20;

impl<T: Transport> Supervisor<T> {
    /// Returns when this member must resign.
    pub(super) async fn until_leading_minority(&self, instance: &Instance) {
        let heartbeat = self.member.config.heartbeat;
        let metrics = instance.raft.metrics();
        let lacks_majority = || {
            let seen = metrics.borrow();
            seen.state == ServerState::Leader
                && seen.membership_config.voter_ids().count() > 3
                && !leads_majority(&seen, heartbeat * CHECK_QUORUM_HEARTBEATS)
        };
        let mut count = 0;
        loop {
            sleep(heartbeat).await;
            count = if lacks_majority() { count + 1 } else { 0 };
            if count < MINORITY_HEARTBEATS {
                continue;
            }
            if !self.is_followed_by_majority(instance).await && lacks_majority() {
                tracing::warn!(
                    "resigning as the quorum's leader, because no majority of the voters follows it"
                );
                return;
            }
            count = 0;
        }
    }

    /// A voter acknowledges nothing while it receives a snapshot, so this asks on the second connection.
    async fn is_followed_by_majority(&self, instance: &Instance) -> bool {
        let seen = instance.raft.metrics().borrow().clone();
        let membership = Membership::from(seen.membership_config.membership());
        let limit = self.member.config.heartbeat * MINORITY_HEARTBEATS;
        let mut responses = JoinSet::new();
        for (id, voter) in membership.nodes.iter().filter(|(id, _)| **id != self.id()) {
            let (transport, id, voter) = (Arc::clone(&self.transport), broker_id(*id), voter.clone());
            responses
                .spawn(async move { timeout(limit, network::status_apart(&*transport, id, &voter)).await });
        }

        let mut following = BTreeSet::from([self.id()]);
        for status in responses.join_all().await.into_iter().flatten().flatten() {
            // Any other voter answers, but does not get the entries.
            let last = status.last.map(|last| last.index);
            let needs_snapshot = last < seen.purged.map(|purged| purged.index);
            let gets_snapshot = needs_snapshot && !instance.chunks.is_overdue(status.id);
            if status.vote.term == seen.current_term && (gets_snapshot || last >= seen.last_log_index) {
                following.insert(status.id);
            }
        }
        membership.voter_sets.iter().all(|set| 2 * set.intersection(&following).count() > set.len())
    }
}
