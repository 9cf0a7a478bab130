//! Routes share group requests to their group.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::ids::{Offset, TopicId, TopicPartition};

use crate::journal::{Millis, Reply};

use super::consumer::HeartbeatError;
use super::kind::Kind;
use super::share::{PersisterRequest, ShareGroup};
use super::{Context, Groups, ShareHeartbeat};

impl Groups {
    /// Handles `ShareGroupHeartbeat`, and responds once the resulting changes are committed.
    pub fn share_heartbeat(&mut self, heartbeat: ShareHeartbeat, now: Millis) {
        let group_id = heartbeat.request.group_id.0.clone();
        if heartbeat.request.member_epoch == 0 {
            self.create_share_group_if_unused(&group_id, now);
        } else if self.find(&group_id).is_none() {
            return heartbeat
                .refuse(&HeartbeatError(ResponseError::GroupIdNotFound, "there is no such group"));
        }
        if self.share(&group_id).is_none() {
            return heartbeat
                .refuse(&HeartbeatError(ResponseError::GroupIdNotFound, "the group is not a share group"));
        }
        self.step_share(&group_id, now, |group, context| group.heartbeat(heartbeat, context));
    }

    /// A share group's initialized partitions, with their topic ids.
    ///
    /// # Errors
    /// When there is no such share group.
    pub fn shared_partitions(
        &self,
        group_id: &StrBytes,
    ) -> Result<Vec<(TopicId, TopicPartition)>, ResponseError> {
        self.share(group_id).map(ShareGroup::initialized).ok_or(ResponseError::GroupIdNotFound)
    }

    /// Handles `DeleteShareGroupOffsets`, and responds once the change is committed.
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
        self.step_share(group_id, now, |group, context| group.delete_offsets(topics, reply, context));
    }

    /// Handles `AlterShareGroupOffsets`. The group must be empty, and is created if it does not exist.
    pub fn reset_shared(
        &mut self,
        group_id: &StrBytes,
        offsets: Vec<(TopicId, i32, Offset)>,
        reply: Reply<Result<(), ResponseError>>,
        now: Millis,
    ) {
        self.create_share_group_if_unused(group_id, now);
        if self.share(group_id).is_none() {
            return reply.send(Err(ResponseError::GroupIdNotFound));
        }
        self.step_share(group_id, now, |group, context| group.reset(offsets, reply, context));
    }

    /// Takes the persister requests queued since the last call.
    pub fn take_persister_requests(&mut self) -> Vec<PersisterRequest> {
        std::mem::take(&mut self.persister_requests)
    }

    /// Handles the result of a persister request.
    pub fn returned(
        &mut self,
        persister_request: PersisterRequest,
        outcome: Result<(), ResponseError>,
        now: Millis,
    ) {
        self.step_share(&persister_request.group_id, now, |group, context| {
            group.returned(persister_request.kind, outcome, context)
        });
    }

    fn create_share_group_if_unused(&mut self, group_id: &StrBytes, now: Millis) {
        let group = self.find_or_create(group_id, now);
        if matches!(group.kind, Kind::Classic(_)) && group.kind.is_unused() && group.offsets.will_be_empty() {
            group.kind = Kind::Share(ShareGroup::new(group.kind.id().clone(), Arc::default()));
        }
    }

    fn share(&self, group_id: &StrBytes) -> Option<&ShareGroup> {
        match &self.groups.get(group_id)?.kind {
            Kind::Share(group) => Some(group),
            Kind::Classic(_) | Kind::Consumer(_) | Kind::Streams(_) => None,
        }
    }

    pub(super) fn step_share(
        &mut self,
        group_id: &StrBytes,
        now: Millis,
        step: impl FnOnce(&mut ShareGroup, &mut Context<'_>),
    ) {
        self.step(group_id, now, |kind, context| {
            if let Kind::Share(group) = kind {
                step(group, context);
            }
        });
        if self.share(group_id).is_some() {
            self.remove_if_unused(group_id);
        }
    }
}
