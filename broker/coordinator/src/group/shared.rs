//! Share groups among the others: what the broker asks of them.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_describe_response::DescribedGroup;
use kafka_protocol::protocol::StrBytes;
use wire::ids::{Offset, TopicId, TopicPartition};

use crate::journal::{Millis, Reply};

use super::consumer::Refusal;
use super::kind::Kind;
use super::share::{Errand, ShareGroup};
use super::{Groups, ShareHeartbeat, Turn};

impl Groups {
    /// ShareGroupHeartbeat. The response comes when the log has what the member has changed.
    pub fn share_heartbeat(&mut self, heartbeat: ShareHeartbeat, now: Millis) {
        let group_id = heartbeat.request.group_id.0.clone();
        if heartbeat.request.member_epoch == 0 {
            self.group(&group_id, now);
        } else if !self.groups.contains_key(&group_id) {
            return heartbeat.refuse(&Refusal(ResponseError::UnknownMemberId, "there is no such group"));
        }
        self.step(&group_id, now, |group, turn| match group.as_share() {
            Some(group) => group.heartbeat(heartbeat, turn),
            None => {
                heartbeat.refuse(&Refusal(ResponseError::GroupIdNotFound, "the group is not a share group"))
            }
        });
    }

    /// ShareGroupDescribe, for one group.
    #[must_use]
    pub fn describe_share_group(&self, group_id: &StrBytes) -> Option<DescribedGroup> {
        self.share(group_id).map(|group| group.describe(&*self.topics))
    }

    /// The partitions that a share group reads or has read, with their topics' identities.
    ///
    /// # Errors
    /// When there is no such share group.
    pub fn shared_partitions(
        &self,
        group_id: &StrBytes,
    ) -> Result<Vec<(TopicId, TopicPartition)>, ResponseError> {
        self.share(group_id).map(ShareGroup::kept).ok_or(ResponseError::GroupIdNotFound)
    }

    /// DeleteShareGroupOffsets. The response comes when the log has it.
    pub fn forget_shared(
        &mut self,
        group_id: &StrBytes,
        topics: BTreeSet<TopicId>,
        reply: Reply<Result<(), ResponseError>>,
        now: Millis,
    ) {
        if self.share(group_id).is_none() {
            return reply.send(Err(ResponseError::GroupIdNotFound));
        }
        self.step_share(group_id, now, |group, turn| group.forget_topics(topics, reply, turn));
    }

    /// AlterShareGroupOffsets: a share group without members, or one that is yet to be, is to continue from
    /// other offsets.
    pub fn reset_shared(
        &mut self,
        group_id: &StrBytes,
        offsets: Vec<(TopicId, i32, Offset)>,
        reply: Reply<Result<(), ResponseError>>,
        now: Millis,
    ) {
        self.group(group_id, now);
        self.step(group_id, now, |group, turn| match group.as_share() {
            Some(group) => group.reset(offsets, reply, turn),
            None => reply.send(Err(ResponseError::GroupIdNotFound)),
        });
    }

    /// Takes the persister requests queued since the last call.
    pub fn take_errands(&mut self) -> Vec<Errand> {
        std::mem::take(&mut self.errands)
    }

    /// Handles the result of a persister request.
    pub fn returned(&mut self, errand: Errand, outcome: Result<(), ResponseError>, now: Millis) {
        self.step_share(&errand.group_id, now, |group, turn| group.returned(errand.kind, outcome, turn));
    }

    fn share(&self, group_id: &StrBytes) -> Option<&ShareGroup> {
        match &self.groups.get(group_id)?.kind {
            Kind::Share(group) => Some(group),
            Kind::Classic(_) | Kind::Consumer(_) => None,
        }
    }

    pub(super) fn step_share(
        &mut self,
        group_id: &StrBytes,
        now: Millis,
        step: impl FnOnce(&mut ShareGroup, &mut Turn<'_>),
    ) {
        self.step(group_id, now, |group, turn| {
            if let Kind::Share(group) = &mut group.kind {
                step(group, turn);
            }
        });
    }
}
