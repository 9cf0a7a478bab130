//! A classic group (JoinGroup and SyncGroup): the coordinator collects the members, and their leader assigns
//! the partitions.

mod describe;
mod join;
mod leave;
mod member;
mod members;
mod record;
mod sync;

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::records::group::GroupMetadataValue;

pub(crate) use join::new_member_id;
pub use join::{Join, refusal};
pub use member::Client;
pub(crate) use member::{Member, Phase, common_protocols, owned_protocols, protocol, rebalance_timeout_ms};
use members::Members;
pub(crate) use record::{record, tombstones};

use crate::journal::Millis;

use super::{Commit, Context};

/// The state of a classic group.
///
/// | from | event | to |
/// |---|---|---|
/// | `Empty` | a member joins | `PreparingRebalance`, which lasts the initial delay |
/// | `PreparingRebalance` | all have joined, or a timeout | `CompletingRebalance`, or `Empty` if all left |
/// | `CompletingRebalance` | the leader's assignment is committed | `Stable` |
/// | `CompletingRebalance` | a member joins, leaves, dies or does not sync in time | `PreparingRebalance` |
/// | `Stable` | a member joins, leaves or dies, or one changes its subscription | `PreparingRebalance` |
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The group has no members. Its committed offsets are kept until they expire.
    Empty,
    /// Waits for the members to join.
    PreparingRebalance { ends_at: Millis, first: Option<FirstRebalance> },
    /// The join phase has ended, and the group is waiting for the leader's `SyncGroup` assignment to arrive and be
    /// committed.
    CompletingRebalance,
    /// The assignment is committed.
    Stable,
}

/// Tracks the initial rebalance delay. An empty group's first rebalance waits for more members to join, so that a
/// starting application rebalances only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FirstRebalance {
    /// The remaining time by which the rebalance may be delayed.
    remaining_ms: Millis,
    /// Whether a member has joined since the delay was last extended.
    joined: bool,
}

impl State {
    /// Whether the transition to `next` is valid, as tabulated in the documentation of `State`.
    fn may_become(self, next: Self) -> bool {
        match next {
            Self::PreparingRebalance { .. } => !matches!(self, Self::PreparingRebalance { .. }),
            Self::Empty | Self::CompletingRebalance => matches!(self, Self::PreparingRebalance { .. }),
            Self::Stable => self == Self::CompletingRebalance,
        }
    }

    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance { .. } => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}

/// A classic group, without its offsets.
#[derive(Debug)]
pub(crate) struct ClassicGroup {
    pub(crate) id: StrBytes,
    pub(crate) state: State,
    pub(crate) state_since: Millis,
    pub(crate) generation: i32,
    pub(crate) protocol_type: Option<StrBytes>,
    /// The assignor that the members selected by vote.
    pub(crate) protocol: Option<StrBytes>,
    pub(crate) leader: Option<StrBytes>,
    /// Members that have sent no SyncGroup by this time are removed.
    sync_by: Millis,
    pub(crate) members: Members,
    /// Pending members, which were given an id but have not rejoined with it, and their expiry times.
    pub(crate) pending_members: BTreeMap<StrBytes, Millis>,
    /// The group's latest GroupMetadata record. As in Kafka, it reflects a rebalance only once the leader has sent
    /// the assignment.
    pub(crate) stored: Option<Arc<GroupMetadataValue>>,
}

impl ClassicGroup {
    pub(crate) fn new(id: StrBytes, wall: Millis) -> Self {
        Self {
            id,
            state: State::Empty,
            state_since: wall,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            sync_by: 0,
            members: Members::default(),
            pending_members: BTreeMap::new(),
            stored: None,
        }
    }

    fn enter(&mut self, state: State, wall: Millis) {
        debug_assert!(
            self.state.may_become(state),
            "a classic group goes from {:?} to {state:?}",
            self.state
        );
        self.state = state;
        self.state_since = wall;
    }

    /// The current member id of a `group.instance.id`.
    pub(crate) fn static_member(&self, instance_id: &StrBytes) -> Option<&StrBytes> {
        self.members.static_member(instance_id)
    }

    pub(crate) fn is_leader(&self, member_id: &StrBytes) -> bool {
        self.leader.as_ref() == Some(member_id)
    }

    pub(crate) fn may_commit(&mut self, commit: &Commit, now: Millis) -> Result<(), ResponseError> {
        self.member_of_generation(&commit.member_id, commit.instance_id.as_ref(), commit.generation)?;
        self.members.renew_session(&commit.member_id, now);
        // Reject the commit, since the member does not have its new assignment yet. Transactional commits are
        // exempt, because they cannot be retried.
        if self.state == State::CompletingRebalance && commit.producer.is_none() {
            Err(ResponseError::RebalanceInProgress)
        } else {
            Ok(())
        }
    }

    /// Refuses the JoinGroup and SyncGroup requests that wait for other members.
    pub(crate) fn refuse_waiting(&mut self, error: ResponseError) {
        self.members
            .update_all(|member_id, member| std::mem::take(&mut member.phase).refuse(member_id, error));
    }

    /// Returns the time at which [`Self::tick`] must next be called, if any timeout is pending.
    pub(crate) fn deadline(&self) -> Option<Millis> {
        let state = match self.state {
            State::PreparingRebalance { ends_at, .. } => Some(ends_at),
            _ => self.awaits_sync().then_some(self.sync_by),
        };
        self.members.deadline().into_iter().chain(state).min()
    }

    /// Removes members whose sessions have expired, and completes phases that are due.
    pub(crate) fn tick(&mut self, context: &mut Context<'_>) {
        self.pending_members.retain(|_, expires_at| *expires_at > context.now);
        let is_due = |member: &Member| member.deadline().is_some_and(|deadline| deadline <= context.now);
        let due = self.members.iter().filter(|(_, member)| is_due(member)).map(|(id, _)| id.clone());
        for member_id in due.collect::<Vec<_>>() {
            tracing::info!(group = %self.id, member = %member_id, "member removed: session expired");
            self.remove(&member_id, context);
        }
        if self.awaits_sync() && self.sync_by <= context.now {
            self.remove_unsynced(context);
        }
        self.begin_generation_if_ready(context);

        self.members.recompute_deadline();
        self.members.wake_by(self.pending_members.values().copied().min());
    }
}
