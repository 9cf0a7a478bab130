//! The session and rebalance deadlines of a group's members. They are kept only in memory.

use std::collections::BTreeMap;

use kafka_protocol::protocol::StrBytes;

use crate::journal::Millis;

#[derive(Clone, Copy, Debug)]
struct Session {
    expires_at: Millis,
    /// The deadline for revoking partitions or tasks.
    revoked_by: Option<Millis>,
}

impl Session {
    fn deadline(&self) -> Millis {
        self.expires_at.min(self.revoked_by.unwrap_or(Millis::MAX))
    }
}

/// The timeouts that apply to a member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    pub(super) session_ms: Millis,
    /// The rebalance timeout, while the member must revoke.
    pub(super) revocation_ms: Option<Millis>,
}

/// The sessions by member id.
#[derive(Debug, Default)]
pub(super) struct Sessions(BTreeMap<StrBytes, Session>);

impl Sessions {
    /// Starts the deadlines of new members and revocations, and drops those that no longer apply.
    pub(super) fn update<'a>(
        &mut self,
        members: impl Iterator<Item = (&'a StrBytes, Timeouts)>,
        now: Millis,
    ) {
        let session = |(member_id, timeouts): (&StrBytes, Timeouts)| {
            let known = self.0.get(member_id);
            let expires_at = known.map_or(now + timeouts.session_ms, |known| known.expires_at);
            let running = known.and_then(|known| known.revoked_by);
            let revoked_by = timeouts.revocation_ms.map(|timeout_ms| running.unwrap_or(now + timeout_ms));
            (member_id.clone(), Session { expires_at, revoked_by })
        };
        self.0 = members.map(session).collect();
    }

    pub(super) fn renew(&mut self, member_id: &StrBytes, until: Millis) {
        if let Some(session) = self.0.get_mut(member_id) {
            session.expires_at = until;
        }
    }

    /// Drops a member's deadline for revoking, so that a further revocation gets its own.
    pub(super) fn end_revocation(&mut self, member_id: &StrBytes) {
        if let Some(session) = self.0.get_mut(member_id) {
            session.revoked_by = None;
        }
    }

    /// Lets no deadline pass before `until`.
    pub(super) fn postpone(&mut self, until: Millis) {
        for session in self.0.values_mut() {
            session.expires_at = session.expires_at.max(until);
            session.revoked_by = session.revoked_by.map(|at| at.max(until));
        }
    }

    pub(super) fn deadline(&self) -> Option<Millis> {
        self.0.values().map(Session::deadline).min()
    }

    pub(super) fn expired(&self, now: Millis) -> Vec<StrBytes> {
        self.0.iter().filter(|(_, session)| session.deadline() <= now).map(|(id, _)| id.clone()).collect()
    }
}
