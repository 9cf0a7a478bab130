//! Admin operations on an empty share group: delete it, delete its offsets, or alter them.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use wire::ids::{Offset, TopicId};

use crate::group::{Context, FIRST_EPOCH};

use super::{Answer, PersisterOperation, ShareGroup, respond};

/// An admin operation on an empty group.
#[derive(Debug)]
pub(super) enum AdminOperation {
    /// It is to be gone.
    Delete,
    /// It is to forget what it has read of these topics.
    Forget(BTreeSet<TopicId>),
    /// It is to continue from these offsets.
    Reset(Vec<(TopicId, i32, Offset)>),
}

impl ShareGroup {
    pub(crate) fn delete(&mut self, reply: Answer, context: &mut Context<'_>) {
        self.admin_operation(AdminOperation::Delete, reply, context);
    }

    pub(crate) fn forget_topics(
        &mut self,
        topics: BTreeSet<TopicId>,
        reply: Answer,
        context: &mut Context<'_>,
    ) {
        self.admin_operation(AdminOperation::Forget(topics), reply, context);
    }

    pub(crate) fn reset(
        &mut self,
        to: Vec<(TopicId, i32, Offset)>,
        reply: Answer,
        context: &mut Context<'_>,
    ) {
        self.admin_operation(AdminOperation::Reset(to), reply, context);
    }

    fn admin_operation(&mut self, admin_operation: AdminOperation, reply: Answer, context: &mut Context<'_>) {
        // A member that waits for the persister has come first.
        if self.waiting.iter().any(|heartbeat| heartbeat.request.member_epoch == 0) {
            return self.refused_operations.push(reply);
        }
        self.admin_operations.push_back((admin_operation, reply));
        self.advance(context);
    }

    /// Does what an operator wants, or begins to.
    pub(super) fn carry_out(
        &mut self,
        admin_operation: AdminOperation,
        reply: Answer,
        context: &mut Context<'_>,
    ) {
        if !self.state.members.is_empty() {
            return reply.send(Err(ResponseError::NonEmptyGroup));
        }
        if !matches!(admin_operation, AdminOperation::Reset(_)) {
            // Partitions that were just initialized have state to delete too.
            let (epoch, fresh) = std::mem::take(&mut self.fresh);
            Arc::make_mut(&mut self.state).keep(epoch, &fresh, context.topics);
        }
        match admin_operation {
            AdminOperation::Delete | AdminOperation::Forget(_) if !self.state.exists() => {
                reply.send(Err(ResponseError::GroupIdNotFound));
            }
            AdminOperation::Delete => {
                Arc::make_mut(&mut self.state).forget(|_| true);
                self.pending_delete = Some(reply);
            }
            AdminOperation::Forget(topics) => {
                Arc::make_mut(&mut self.state).forget(|topic| topics.contains(topic));
                respond(reply, context);
            }
            // A deletion that waits for its retry would delete the new state.
            AdminOperation::Reset(_) if !self.state.forgetting.is_empty() => {
                reply.send(Err(ResponseError::CoordinatorNotAvailable));
            }
            AdminOperation::Reset(partitions) => {
                let kind = PersisterOperation::Initialize {
                    state_epoch: self.state.epoch.max(FIRST_EPOCH) + 1,
                    partitions,
                };
                self.ask(kind, Some(reply), context);
            }
        }
    }
}
