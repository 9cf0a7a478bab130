//! Replaces a quorum leader that can open connections to other nodes but cannot receive connections from them.
//!
//! In openraft the leader pushes entries to followers, so a leader that accepts no connections would stay in office
//! even though no broker can reach it. KRaft avoids this because its followers fetch. To get the same effect, a
//! follower stops acknowledging a leader that it cannot connect to, provided that it can reach a majority without
//! that leader.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::{Instant, sleep};

use super::format::records::Membership;
use super::ids::broker_id;
use super::instance::Instance;
use super::supervisor::Supervisor;
use super::{Transport, Vote};

const PROBE_INTERVAL_HEARTBEATS: u32 = 5;
/// A leader counts as unreachable after this many heartbeats: long enough for a slow link to connect, and well
/// below the broker session timeout.
const UNREACHABLE_HEARTBEATS: u32 = 30;

impl<T: Transport> Supervisor<T> {
    /// Periodically checks that this member can connect to the leader. A leader that stays unreachable is added to
    /// the set of voters whose requests are ignored, so that another leader can be elected. Runs until openraft
    /// stops.
    pub(super) async fn probe_leader(&self, instance: &Instance) {
        let heartbeat = self.member.config.heartbeat;
        let mut silent_since = BTreeMap::<u64, Instant>::new();
        loop {
            sleep(heartbeat * PROBE_INTERVAL_HEARTBEATS).await;
            let state = instance.raft.with_raft_state(|state| -> (Vote, Membership) {
                (*state.vote_ref(), state.membership_state.effective().membership().into())
            });
            let Ok((vote, membership)) = state.await else { return };
            let leader = vote.leader_id.voted_for.filter(|id| vote.committed && *id != self.id());

            // Also probe the former leaders that were unreachable: their vote requests are ignored until a probe
            // succeeds.
            let mut probed = instance.refused();
            probed.extend(leader);
            let began = Instant::now();
            let reached = self.reach(&membership, &probed).await;
            let silent = probed.difference(&reached).filter(|id| membership.nodes.contains_key(id));
            silent_since = silent.map(|id| (*id, silent_since.get(id).copied().unwrap_or(began))).collect();

            let is_overdue = |since: &Instant| since.elapsed() >= heartbeat * UNREACHABLE_HEARTBEATS;
            let mut refused: BTreeSet<_> =
                silent_since.iter().filter(|(_, since)| is_overdue(since)).map(|(id, _)| *id).collect();
            if !refused.is_empty() && !self.reaches_majority_without(&membership, &refused).await {
                refused.clear();
            }
            if let Some(leader) = leader.filter(|id| refused.contains(id) && !instance.refused().contains(id))
            {
                tracing::warn!(leader, "cannot connect to the quorum's leader; refusing its requests");
            }
            instance.refuse(refused);
        }
    }

    async fn reaches_majority_without(&self, membership: &Membership, excluded: &BTreeSet<u64>) -> bool {
        let others = membership.nodes.keys().copied().filter(|id| !excluded.contains(id)).collect();
        let mut reached = self.reach(membership, &others).await;
        reached.insert(self.id());
        membership.voter_sets.iter().all(|set| 2 * set.intersection(&reached).count() > set.len())
    }

    /// Sends a status request to each controller in `ids`, and returns the ids of those that respond.
    async fn reach(&self, membership: &Membership, ids: &BTreeSet<u64>) -> BTreeSet<u64> {
        let nodes = membership.nodes.iter().filter(|(id, _)| ids.contains(id));
        let responses =
            self.request_status(nodes.map(|(id, voter)| (broker_id(*id), voter)), self.rpc_timeout());
        responses.join_all().await.into_iter().flatten().map(|status| status.id).collect()
    }
}
