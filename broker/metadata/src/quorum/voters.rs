//! Quorum membership and its changes at run time.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::error::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, LogId, Raft, RaftMetrics, ServerState};
use uuid::Uuid;
use wire::ids::BrokerId;

use super::ids::{broker_id, raft_id};
use super::member::Member;
use super::{Proposal, Types, Voter};

/// The delay between attempts to complete an interrupted membership change.
const FINISH_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A voter as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterState {
    /// Its `node.id`.
    pub id: BrokerId,
    /// The voter's directory and endpoint.
    pub voter: Voter,
    /// The voter's lag in entries, as far as this member knows.
    pub entries_behind: Option<u64>,
}

/// Why a membership change failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// Only the leader can change the membership.
    #[error("this controller is not the quorum leader")]
    NotLeading,
    /// The controller is already a voter.
    #[error("controller {0} is a voter already")]
    Duplicate(BrokerId),
    /// No voter has this id and directory id.
    #[error("there is no such voter {0}")]
    Unknown(BrokerId),
    /// A quorum needs at least one voter.
    #[error("the last voter cannot be removed")]
    Last,
    /// The new voter did not catch up in time. Start it and retry.
    #[error(
        "controller {id} has not caught up at {address}, and was not added: it has to run there, formatted for this \
         cluster, with this id and this directory"
    )]
    Absent {
        /// The new voter's id.
        id: BrokerId,
        /// The address that the leader tried.
        address: String,
    },
    /// The remaining voters would have no reachable majority. Start or remove the unreachable ones first.
    #[error(
        "without controller {0} no majority of the voters would be reachable: start those that are down, \
         or remove them first"
    )]
    Needed(BrokerId),
    /// Another change is not finished: try again.
    #[error("another voter change is in progress")]
    Busy,
}

impl From<RaftError<u64, ClientWriteError<u64, Voter>>> for MembershipError {
    fn from(error: RaftError<u64, ClientWriteError<u64, Voter>>) -> Self {
        match error {
            RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => match error {
                ChangeMembershipError::EmptyMembership(_) => Self::Last,
                ChangeMembershipError::InProgress(_) | ChangeMembershipError::LearnerNotFound(_) => {
                    Self::Busy
                }
            },
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) | RaftError::Fatal(_) => {
                Self::NotLeading
            }
        }
    }
}

impl Member {
    /// The voters as this member knows them.
    #[must_use]
    pub fn voters(&self) -> Vec<VoterState> {
        let Some(raft) = self.raft() else { return Vec::new() };
        let metrics = raft.metrics().borrow().clone();
        let membership = metrics.membership_config.membership();
        let state = |id: u64| {
            let matched = metrics.replication.as_ref().and_then(|replicas| replicas.get(&id));
            let matched = matched.map(|log_id| log_id.map_or(0, |log_id| log_id.index + 1));
            let end = metrics.last_log_index.map_or(0, |index| index + 1);
            Some(VoterState {
                id: broker_id(id),
                voter: membership.get_node(&id)?.clone(),
                entries_behind: matched.map(|matched| end.saturating_sub(matched)),
            })
        };
        membership.voter_ids().filter_map(state).collect()
    }

    /// Adds a controller as a learner, then as a voter. It is removed if it has not caught up within
    /// `max_wait`.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn add_voter(
        &self,
        id: BrokerId,
        voter: Voter,
        max_wait: Duration,
    ) -> Result<(), MembershipError> {
        self.change(|raft| async move {
            if self.voter(id, Uuid::nil()).is_ok() {
                return Err(MembershipError::Duplicate(id));
            }
            let address = wire::address::join(&voter.host, voter.port);
            let new = BTreeSet::from([raft_id(id)]);
            // Do not use openraft's blocking mode: with a short log, it considers a learner caught up even if
            // it has never responded.
            let learning = raft.add_learner(raft_id(id), voter, false).await?;
            if !reaches_majority(&raft, learning.log_id, &new, max_wait).await {
                raft.change_membership(ChangeMembers::RemoveNodes(new), false).await?;
                return Err(MembershipError::Absent { id, address });
            }
            raft.change_membership(ChangeMembers::AddVoterIds(new), false).await?;
            Ok(())
        })
        .await
    }

    /// Updates a voter's endpoint.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn update_voter(&self, id: BrokerId, voter: Voter) -> Result<(), MembershipError> {
        if self.voter(id, voter.directory)? != voter {
            // Submit the new endpoint directly, without waiting for other membership changes or for contact with a
            // majority, because the leader may need this endpoint to reach a majority. That is safe because the set
            // of voters stays the same.
            let nodes = ChangeMembers::SetNodes([(raft_id(id), voter)].into());
            self.raft().ok_or(MembershipError::NotLeading)?.change_membership(nodes, true).await?;
        }
        Ok(())
    }

    /// Removes a voter, if a majority of the others responds within `max_wait`.
    ///
    /// A leader that is asked to remove itself resigns instead, and the request must be sent again to the new leader.
    /// Otherwise it could crash while holding the only copy of the removal entry. It would then neither run for
    /// election nor vote for a candidate with a shorter log, which could leave the quorum without a leader (Ongaro's
    /// thesis, section 4.2.2).
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn remove_voter(
        &self,
        id: BrokerId,
        directory: Uuid,
        max_wait: Duration,
    ) -> Result<(), MembershipError> {
        self.change(|raft| async move {
            self.voter(id, directory)?;
            let mut others: BTreeSet<_> = self.voters().iter().map(|state| raft_id(state.id)).collect();
            others.remove(&raft_id(id));
            if others.is_empty() {
                return Err(MembershipError::Last);
            }
            let no_op = raft.client_write(Proposal::VOID).await?;
            if !reaches_majority(&raft, no_op.log_id, &others, max_wait).await {
                return Err(MembershipError::Needed(id));
            }
            if id == self.id() {
                self.resign.notify_one();
                return Err(MembershipError::NotLeading);
            }
            raft.change_membership(ChangeMembers::RemoveVoters([raft_id(id)].into()), false).await?;
            Ok(())
        })
        .await
    }

    /// Completes interrupted membership changes whenever this member leads. Runs until openraft stops.
    pub(super) async fn finish_changes(&self, raft: &Raft<Types>) {
        let mut metrics = raft.metrics();
        while metrics
            .wait_for(|seen| seen.state == ServerState::Leader && unfinished(seen).is_some())
            .await
            .is_ok()
        {
            // Submit an empty change, which completes any interrupted one. Ignore errors such as `Busy`: the loop
            // retries.
            let _ = self.change(|_| async { Ok(()) }).await;
            tokio::time::sleep(FINISH_RETRY_DELAY).await;
        }
    }

    /// Runs one membership change at a time on the leader. If an earlier change was interrupted, completes
    /// that one instead and returns `Busy`.
    async fn change<F>(&self, change: impl FnOnce(Raft<Types>) -> F) -> Result<(), MembershipError>
    where
        F: Future<Output = Result<(), MembershipError>>,
    {
        let raft =
            self.raft().filter(|_| self.leadership().borrow().active).ok_or(MembershipError::NotLeading)?;
        let _changing = self.changing.try_lock().map_err(|_| MembershipError::Busy)?;
        let changed = async {
            let rest = unfinished(&raft.metrics().borrow());
            let Some(rest) = rest else { return change(raft).await };
            raft.change_membership(rest, false).await?;
            Err(MembershipError::Busy)
        };
        self.while_leading(changed).await.unwrap_or(Err(MembershipError::NotLeading))
    }

    fn voter(&self, id: BrokerId, directory: Uuid) -> Result<Voter, MembershipError> {
        let found = self.voters().into_iter().find(|state| state.id == id && state.voter.is_in(directory));
        found.map(|state| state.voter).ok_or(MembershipError::Unknown(id))
    }
}

/// Returns the change needed to clean up after an interrupted membership change, if any. An interruption can leave
/// behind a joint consensus (Raft, section 6) or a learner.
fn unfinished(seen: &RaftMetrics<u64, Voter>) -> Option<ChangeMembers<u64, Voter>> {
    let members = seen.membership_config.membership();
    if let [old, new] = members.get_joint_config().as_slice() {
        // Complete the change to the new voter set, unless that set excludes this leader. In that case revert to the
        // old set: a leader that removes itself could crash with the only copy of that entry, and leave the quorum
        // unable to elect a successor.
        let voters = if new.contains(&seen.id) { new } else { old };
        return Some(ChangeMembers::ReplaceAllVoters(voters.clone()));
    }
    let learners: BTreeSet<_> = members.learner_ids().collect();
    (!learners.is_empty()).then_some(ChangeMembers::RemoveNodes(learners))
}

/// Waits up to `max_wait` for a majority of `members` to replicate `entry`, and returns whether they did.
async fn reaches_majority(
    raft: &Raft<Types>,
    entry: LogId<u64>,
    members: &BTreeSet<u64>,
    max_wait: Duration,
) -> bool {
    let is_reached = |seen: &RaftMetrics<u64, Voter>| {
        let copies = seen.replication.iter().flatten();
        2 * copies.filter(|(id, last)| members.contains(id) && **last >= Some(entry)).count() > members.len()
    };
    raft.wait(Some(max_wait)).metrics(is_reached, "a majority has the entry").await.is_ok()
}
