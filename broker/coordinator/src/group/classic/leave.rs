//! Member removal: by LeaveGroup, session expiry, or a missing SyncGroup.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::protocol::StrBytes;

use crate::group::Context;

use super::{ClassicGroup, Phase, State};

impl ClassicGroup {
    pub(crate) fn leave(
        &mut self,
        leaving: &MemberIdentity,
        context: &mut Context<'_>,
    ) -> Result<(), ResponseError> {
        let instance_id = leaving.group_instance_id.as_ref();
        // Look up the member id by `group.instance.id`: admin clients omit it when they remove a static member.
        let member_id = match instance_id {
            Some(instance_id) if leaving.member_id.is_empty() => {
                self.static_member(instance_id).cloned().ok_or(ResponseError::UnknownMemberId)?
            }
            _ => leaving.member_id.clone(),
        };
        if self.pending_members.remove(&member_id).is_some() {
            // Rebalance even though the leaving member was only pending and never finished joining. Kafka does the
            // same.
            if self.state != State::Empty {
                self.rebalance(context);
            }
            return Ok(());
        }
        self.member(&member_id, instance_id)?;
        let reason = leaving.reason.as_deref().unwrap_or("none given");
        tracing::info!(group = %self.id, member = %member_id, reason, "member leaves");
        self.remove(&member_id, context);
        Ok(())
    }

    pub(super) fn remove(&mut self, member_id: &StrBytes, context: &mut Context<'_>) {
        let Some(member) = self.members.remove(member_id) else { return };
        member.phase.refuse(&StrBytes::default(), ResponseError::UnknownMemberId);
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.rebalance(context);
    }

    /// Removes the members that joined this generation but sent no SyncGroup.
    pub(super) fn remove_unsynced(&mut self, context: &mut Context<'_>) {
        let unsynced = self.members.iter().filter(|(_, member)| matches!(member.phase, Phase::Joined));
        for member_id in unsynced.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            tracing::info!(group = %self.id, member = %member_id, "member removed: no SyncGroup within the rebalance timeout");
            self.remove(&member_id, context);
        }
    }

    pub(super) fn awaits_sync(&self) -> bool {
        let current = matches!(self.state, State::CompletingRebalance | State::Stable);
        current && self.members.has_unsynced()
    }
}
