//! One interface for the state machines of all types of group.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

use super::classic::{ClassicGroup, State};
use super::consumer::ConsumerGroup;
use super::runtime::{Failure, RETRY_MS, Renewal, Revocation, Runtime, Stored};
use super::share::ShareGroup;
use super::streams::StreamsGroup;
use super::{Commit, Context, Topics};
use crate::journal::Millis;

/// A group's state machine. It has the latest state, which includes the changes that are not committed yet.
#[derive(Debug)]
pub(crate) enum Kind {
    Classic(ClassicGroup),
    Consumer(ConsumerGroup),
    Share(ShareGroup),
    Streams(StreamsGroup),
}

impl Kind {
    /// Creates the placeholder for a group that has never had a member, which is an empty classic group.
    pub(crate) fn unused(id: StrBytes, wall: Millis) -> Self {
        Self::Classic(ClassicGroup::new(id, wall))
    }

    fn from_stored(id: StrBytes, stored: Stored, context: &Context<'_>) -> Self {
        match stored {
            Stored::Nothing => Self::unused(id, context.wall),
            Stored::Classic(value) => Self::Classic(ClassicGroup::from_record(id, value, context.now)),
            Stored::Consumer(state) => Self::Consumer(ConsumerGroup::new(id, state)),
            Stored::Share(state) => Self::Share(ShareGroup::new(id, state)),
            Stored::Streams(state) => Self::Streams(StreamsGroup::new(id, state)),
        }
    }

    pub(crate) fn id(&self) -> &StrBytes {
        match self {
            Self::Classic(group) => &group.id,
            Self::Consumer(group) => &group.id,
            Self::Share(group) => &group.id,
            Self::Streams(group) => &group.id,
        }
    }

    /// The latest persistent state, which may be uncommitted.
    pub(crate) fn stored(&self) -> Stored {
        match self {
            Self::Classic(group) => group.stored.clone().map_or(Stored::Nothing, Stored::Classic),
            Self::Consumer(group) => Stored::Consumer(group.state.clone()),
            Self::Share(group) => group.stored(),
            Self::Streams(group) => Stored::Streams(group.state.clone()),
        }
    }

    /// Replaces the group by one of another type. Passing [`Self::unused`] deletes it.
    pub(crate) fn replace(&mut self, next: Self, context: &mut Context<'_>) {
        self.refuse_waiting(ResponseError::RebalanceInProgress);
        if let Self::Classic(group) = std::mem::replace(self, next)
            && !context.runtime.is_replacing()
        {
            context.runtime.replaced_classic = Some(Box::new(group));
        }
        context.runtime.mark_replaced();
    }

    pub(crate) fn has_no_members(&self) -> bool {
        match self {
            Self::Classic(group) => group.state == State::Empty,
            Self::Consumer(group) => group.state.members.is_empty(),
            Self::Share(group) => group.is_empty(),
            Self::Streams(group) => group.is_empty(),
        }
    }

    /// Whether the group has never had a member, and has no pending member.
    pub(crate) fn is_unused(&self) -> bool {
        match self {
            Self::Classic(group) => {
                group.state == State::Empty
                    && group.protocol_type.is_none()
                    && group.pending_members.is_empty()
            }
            Self::Share(group) => group.is_unused(),
            Self::Consumer(_) | Self::Streams(_) => false,
        }
    }

    /// The subscribed topics; `None` if a subscription cannot be parsed.
    pub(crate) fn subscribed_topics(&self) -> Option<BTreeSet<String>> {
        match self {
            Self::Classic(group) => group.subscribed_topics(),
            Self::Consumer(group) => Some(group.state.subscribed_topics().map(str::to_owned).collect()),
            Self::Share(group) => Some(group.subscribed_topics()),
            Self::Streams(group) => Some(group.subscribed_topics()),
        }
    }

    /// Restarts every member's timeouts.
    pub(crate) fn start_sessions(&self, context: &mut Context<'_>) {
        for renewal in self.renewals(context) {
            context.runtime.sessions.renew(&renewal, context.now);
        }
    }

    fn renewals(&self, context: &Context<'_>) -> Vec<Renewal> {
        match self {
            Self::Classic(_) => Vec::new(),
            Self::Consumer(group) => group.renewals(context),
            Self::Share(group) => group.renewals(context),
            Self::Streams(group) => group.renewals(context),
        }
    }

    /// Returns the time at which [`Self::tick`] must next be called, if any timeout is pending.
    pub(crate) fn deadline(&self, runtime: &Runtime) -> Option<Millis> {
        match self {
            Self::Classic(group) => group.deadline(),
            Self::Consumer(_) => runtime.sessions.deadline(),
            Self::Share(group) => group.deadline(runtime),
            Self::Streams(group) => group.deadline(runtime),
        }
    }

    pub(crate) fn tick(&mut self, context: &mut Context<'_>) {
        match self {
            Self::Classic(group) => group.tick(context),
            Self::Consumer(group) => group.tick(context),
            Self::Share(group) => group.advance(context),
            Self::Streams(group) => group.tick(context),
        }
    }

    /// Resumes the operations that were waiting for a commit.
    pub(crate) fn resume(&mut self, context: &mut Context<'_>) {
        match self {
            Self::Classic(group) => group.complete_rebalance_if_committed(context),
            Self::Share(group) => group.advance(context),
            Self::Consumer(_) | Self::Streams(_) => {}
        }
    }

    /// Rolls the group back to its last committed state after a failed log write.
    pub(crate) fn roll_back(&mut self, failure: Failure, context: &mut Context<'_>) {
        let Failure { error, mut is_replaced } = failure;
        tracing::warn!(group = %self.id(), %error, "cannot write the group's state; rolling back");
        if let Some(mut group) = context.runtime.replaced_classic.take() {
            self.refuse_waiting(error.into());
            group.members.update_all(|_, member| member.renew_session(context.now));
            *self = Self::Classic(*group);
            is_replaced = false;
        }

        let mut is_rebuilt = false;
        match (&mut *self, context.runtime.committed().clone()) {
            (Self::Classic(group), Stored::Nothing) if !is_replaced => group.roll_back(None, error, context),
            (Self::Classic(group), Stored::Classic(value)) if !is_replaced => {
                group.roll_back(Some(value), error, context);
            }
            (Self::Consumer(group), Stored::Consumer(state)) if !is_replaced => group.roll_back(state),
            (Self::Streams(group), Stored::Streams(state)) if !is_replaced => group.roll_back(state, context),
            (Self::Share(group), Stored::Share(state)) => group.roll_back(state, error.for_others(), context),
            (_, committed) => {
                self.refuse_waiting(error.for_others().into());
                *self = Self::from_stored(self.id().clone(), committed, context);
                is_rebuilt = true;
            }
        }

        for renewal in self.renewals(context) {
            let sessions = &mut context.runtime.sessions;
            if !sessions.contains(&renewal.member_id) {
                // The rollback restored a member whose session had expired. Give it a short session so that its
                // removal is retried.
                let is_revoking = matches!(renewal.revocation, Revocation::Begins(_));
                let revocation = if is_revoking { Revocation::Begins(RETRY_MS) } else { Revocation::Ends };
                let retry = Renewal { session_ms: RETRY_MS, revocation, ..renewal };
                sessions.renew(&retry, context.now);
            } else if is_rebuilt {
                sessions.renew(&renewal, context.now);
            }
        }
    }

    /// Fails the pending requests with `error`: a classic group's joins and syncs, or a share group's queued
    /// heartbeats and admin requests.
    fn refuse_waiting(&mut self, error: ResponseError) {
        match self {
            Self::Classic(group) => group.refuse_waiting(error),
            Self::Share(group) => group.refuse_waiting(error),
            Self::Consumer(_) | Self::Streams(_) => {}
        }
    }

    /// Checks whether the sender may commit offsets for this group. `has_member_epochs` is false for OffsetCommit
    /// versions that predate KIP-848.
    pub(crate) fn may_commit(
        &mut self,
        commit: &Commit,
        has_member_epochs: bool,
        topics: &dyn Topics,
        now: Millis,
    ) -> Result<(), ResponseError> {
        // Skip member validation for consumers with manual assignment, and for transactional commits from older
        // clients, which carry no member id.
        let needs_no_member = (commit.generation < 0 && self.has_no_members())
            || (commit.producer.is_some() && !commit.names_member());
        match self {
            Self::Share(_) => Err(ResponseError::GroupIdNotFound),
            _ if needs_no_member => Ok(()),
            Self::Classic(group) => group.may_commit(commit, now),
            Self::Consumer(group) => group.state.may_commit(commit, has_member_epochs, topics),
            Self::Streams(group) => group.state.may_commit(commit, has_member_epochs),
        }
    }
}
