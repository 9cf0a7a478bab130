//! Admin operations on an empty share group: delete it, delete its offsets, or alter them.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use wire::ids::{Offset, TopicId};

use crate::group::Turn;

use super::{Answer, ErrandKind, ShareGroup};

/// An admin operation on an empty group.
#[derive(Debug)]
pub(super) enum Order {
    /// It is to be gone.
    Delete,
    /// It is to forget what it has read of these topics.
    Forget(BTreeSet<TopicId>),
    /// It is to continue from these offsets.
    Reset(Vec<(TopicId, i32, Offset)>),
}

impl ShareGroup {
    pub(crate) fn delete(&mut self, reply: Answer, turn: &mut Turn<'_>) {
        self.order(Order::Delete, reply, turn);
    }

    pub(crate) fn forget_topics(&mut self, topics: BTreeSet<TopicId>, reply: Answer, turn: &mut Turn<'_>) {
        self.order(Order::Forget(topics), reply, turn);
    }

    pub(crate) fn reset(&mut self, to: Vec<(TopicId, i32, Offset)>, reply: Answer, turn: &mut Turn<'_>) {
        self.order(Order::Reset(to), reply, turn);
    }

    fn order(&mut self, order: Order, reply: Answer, turn: &mut Turn<'_>) {
        self.orders.push_back((order, reply));
        self.advance(turn);
    }

    /// Does what an operator wants, or begins to.
    pub(super) fn carry_out(&mut self, order: Order, reply: Answer, turn: &mut Turn<'_>) {
        if !self.state.members.is_empty() || self.farewell.is_some() {
            return reply.send(Err(ResponseError::NonEmptyGroup));
        }
        let mut next = self.state.clone();
        match order {
            Order::Delete => {
                next.forget(|_| true);
                self.farewell = Some(reply);
                self.write(next, Vec::new(), None, turn);
            }
            Order::Forget(topics) => {
                next.forget(|topic| topics.contains(topic));
                self.write(next, Vec::new(), Some(reply), turn);
            }
            Order::Reset(partitions) => {
                let kind = ErrandKind::Initialize { state_epoch: self.state.epoch + 1, partitions };
                self.ask(kind, Some(reply), turn);
            }
        }
    }
}
