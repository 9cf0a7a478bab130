//! Admin operations on an empty share group: delete it, delete its offsets, or alter them.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use wire::ids::{Offset, TopicId};

use crate::group::{Context, FIRST_EPOCH};

use super::{PersisterOperation, ResultReply, ShareGroup, respond};

/// An admin operation on an empty group.
#[derive(Debug)]
pub(super) enum AdminOperation {
    /// DeleteGroups.
    Delete,
    /// DeleteShareGroupOffsets for these topics.
    DeleteOffsets(BTreeSet<TopicId>),
    /// AlterShareGroupOffsets to these start offsets.
    AlterOffsets(Vec<(TopicId, i32, Offset)>),
}

impl ShareGroup {
    pub(crate) fn delete(&mut self, reply: ResultReply, context: &mut Context<'_>) {
        self.admin_operation(AdminOperation::Delete, reply, context);
    }

    pub(crate) fn delete_offsets(
        &mut self,
        topics: BTreeSet<TopicId>,
        reply: ResultReply,
        context: &mut Context<'_>,
    ) {
        self.admin_operation(AdminOperation::DeleteOffsets(topics), reply, context);
    }

    pub(crate) fn reset(
        &mut self,
        to: Vec<(TopicId, i32, Offset)>,
        reply: ResultReply,
        context: &mut Context<'_>,
    ) {
        self.admin_operation(AdminOperation::AlterOffsets(to), reply, context);
    }

    fn admin_operation(
        &mut self,
        admin_operation: AdminOperation,
        reply: ResultReply,
        context: &mut Context<'_>,
    ) {
        // Reject the operation if a join is queued ahead of it, because the group is about to become non-empty.
        if self.waiting.iter().any(|heartbeat| heartbeat.request.member_epoch == 0) {
            return self.refused_operations.push(reply);
        }
        self.admin_operations.push_back((admin_operation, reply));
        self.advance(context);
    }

    /// Starts an admin operation, which may then wait for the persister.
    pub(super) fn execute(
        &mut self,
        admin_operation: AdminOperation,
        reply: ResultReply,
        context: &mut Context<'_>,
    ) {
        if !self.state.members.is_empty() {
            return reply.send(Err(ResponseError::NonEmptyGroup));
        }
        if !matches!(admin_operation, AdminOperation::AlterOffsets(_)) {
            // A deletion covers only the partitions that the group's state lists as initialized. First add those that
            // the share coordinator has just initialized, or their share state would be left behind.
            let (epoch, newly_initialized) = std::mem::take(&mut self.newly_initialized);
            Arc::make_mut(&mut self.state).mark_initialized(epoch, &newly_initialized, context.topics);
        }
        match admin_operation {
            AdminOperation::Delete | AdminOperation::DeleteOffsets(_) if !self.state.exists() => {
                reply.send(Err(ResponseError::GroupIdNotFound));
            }
            AdminOperation::Delete => {
                Arc::make_mut(&mut self.state).mark_deleting(|_| true);
                self.pending_delete = Some(reply);
            }
            AdminOperation::DeleteOffsets(topics) => {
                Arc::make_mut(&mut self.state).mark_deleting(|topic| topics.contains(topic));
                respond(reply, context);
            }
            // Return a retriable error while an earlier deletion of share state is unfinished. That deletion will be
            // retried, and could erase the offsets that this request sets.
            AdminOperation::AlterOffsets(_) if !self.state.deleting.is_empty() => {
                reply.send(Err(ResponseError::CoordinatorNotAvailable));
            }
            AdminOperation::AlterOffsets(partitions) => {
                let kind = PersisterOperation::Initialize {
                    state_epoch: self.state.epoch.max(FIRST_EPOCH) + 1,
                    partitions,
                };
                self.send_to_persister(kind, Some(reply), context);
            }
        }
    }
}
