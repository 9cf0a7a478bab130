//! The session and rebalance deadlines of the members of a group with server-side assignment. They are kept
//! only in memory.
//!
//! When a member is removed, its session is kept until it expires, because a failed write can still roll the removal
//! back.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;

use crate::journal::{Millis, owned_text};

/// A member has up to this many records: its metadata, its target assignment and its current assignment.
const MEMBER_RECORDS: usize = 3;
/// The most bytes that a member's tombstone takes, besides the two ids.
const KEY_OVERHEAD_BYTES: usize = 32;

/// How sending a heartbeat response changes the member's deadline for revoking partitions or tasks.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Revocation {
    Unchanged,
    /// The member has nothing to revoke.
    Ends,
    /// The member must complete its revocation within this timeout.
    Begins(Millis),
}

impl Revocation {
    /// Determines how a member's change affects its revocation deadline. Each new revocation restarts the timeout,
    /// even if it directly follows another.
    pub(crate) fn between<T: Ord>(
        before: Option<&BTreeSet<T>>,
        after: &BTreeSet<T>,
        timeout_ms: i32,
    ) -> Self {
        if after.is_empty() {
            Self::Ends
        } else if before.is_none_or(|before| before.is_disjoint(after)) {
            Self::Begins(timeout_ms.into())
        } else {
            Self::Unchanged
        }
    }
}

/// The session and revocation timeouts to restart for a member when its response is sent.
#[derive(Clone, Debug)]
pub(crate) struct Renewal {
    pub(crate) member_id: StrBytes,
    pub(crate) session_ms: Millis,
    pub(crate) revocation: Revocation,
}

#[derive(Clone, Copy, Debug, Default)]
struct Session {
    expires_at: Millis,
    revoke_by: Option<Millis>,
    /// The time by which a classic member that was told to rejoin must have sent its JoinGroup.
    join_by: Option<Millis>,
    /// The number of responses pending for the member. Its session cannot expire while there are any.
    suspensions: usize,
    /// Whether this coordinator has sent the member a response.
    is_answered: bool,
}

impl Session {
    fn deadline(&self) -> Option<Millis> {
        if self.suspensions > 0 {
            return None;
        }
        [Some(self.expires_at), self.revoke_by, self.join_by].into_iter().flatten().min()
    }

    fn renew(&mut self, renewal: &Renewal, now: Millis) {
        self.expires_at = now + renewal.session_ms;
        match renewal.revocation {
            Revocation::Unchanged => {}
            Revocation::Ends => self.revoke_by = None,
            Revocation::Begins(timeout_ms) => self.revoke_by = Some(now + timeout_ms),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Sessions {
    by_member: BTreeMap<StrBytes, Session>,
    by_deadline: BTreeSet<(Millis, StrBytes)>,
}

impl Sessions {
    pub(crate) fn contains(&self, member_id: &StrBytes) -> bool {
        self.by_member.contains_key(member_id)
    }

    /// Whether the member's assignment may be another than the stored one. It may come from an earlier coordinator,
    /// whose last records were lost or restored, and an assignment can change within one member epoch.
    pub(crate) fn needs_assignment(&self, member_id: &StrBytes) -> bool {
        self.by_member.get(member_id).is_none_or(|session| !session.is_answered)
    }

    pub(crate) fn renew(&mut self, renewal: &Renewal, now: Millis) {
        self.update(&renewal.member_id, |session| session.renew(renewal, now));
    }

    pub(super) fn suspend(&mut self, member_id: &StrBytes) {
        self.update(member_id, |session| session.suspensions += 1);
    }

    pub(super) fn resume(&mut self, renewal: &Renewal, now: Millis) {
        self.update(&renewal.member_id, |session| {
            debug_assert!(session.suspensions > 0, "a suspended session is not removed");
            session.suspensions = session.suspensions.saturating_sub(1);
            session.is_answered = true;
            session.renew(renewal, now);
        });
    }

    /// Requires a JoinGroup by `deadline`, unless one is required earlier. `None` lifts the requirement.
    pub(crate) fn require_join(&mut self, member_id: &StrBytes, deadline: Option<Millis>) {
        if self.by_member.contains_key(member_id) {
            self.update(member_id, |session| {
                session.join_by = deadline.map(|at| session.join_by.unwrap_or(at))
            });
        }
    }

    pub(crate) fn deadline(&self) -> Option<Millis> {
        self.by_deadline.first().map(|(at, _)| *at)
    }

    /// Removes the expired sessions and returns their member ids, omitting the ids that `is_member` reports as no
    /// longer in the group. It stops once the members' tombstones would take `room_bytes`.
    pub(crate) fn take_expired(
        &mut self,
        group_id: &StrBytes,
        now: Millis,
        room_bytes: usize,
        is_member: impl Fn(&StrBytes) -> bool,
    ) -> Vec<StrBytes> {
        let mut expired = Vec::new();
        let mut size_bytes = 0;
        while size_bytes <= room_bytes
            && self.deadline().is_some_and(|at| at <= now)
            && let Some((_, member_id)) = self.by_deadline.pop_first()
        {
            self.by_member.remove(&member_id);
            if is_member(&member_id) {
                tracing::info!(group = %group_id, member = %member_id, "member removed: session or rebalance timeout expired");
                size_bytes += MEMBER_RECORDS * (group_id.len() + member_id.len() + KEY_OVERHEAD_BYTES);
                expired.push(member_id);
            }
        }
        expired
    }

    fn update(&mut self, member_id: &StrBytes, change: impl FnOnce(&mut Session)) {
        let (member_id, mut session) = match self.by_member.get_key_value(member_id) {
            Some((member_id, session)) => (member_id.clone(), *session),
            None => (owned_text(member_id), Session::default()),
        };
        if let Some(at) = session.deadline() {
            self.by_deadline.remove(&(at, member_id.clone()));
        }

        change(&mut session);
        if let Some(at) = session.deadline() {
            self.by_deadline.insert((at, member_id.clone()));
        }
        self.by_member.insert(member_id, session);
    }
}
