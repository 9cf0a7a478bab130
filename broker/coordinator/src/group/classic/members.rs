//! Stores a classic group's members, with indexes so that a request does not have to scan all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use kafka_protocol::protocol::StrBytes;

use super::member::{Member, Phase};
use crate::journal::Millis;

/// The members by id. All changes go through its methods, which keep the indexes current.
#[derive(Debug, Default)]
pub(crate) struct Members {
    by_id: BTreeMap<StrBytes, Member>,
    index: Index,
    /// A lower bound on the next session expiry. It may be too early, because renewing a session does not postpone
    /// it. [`Self::recompute_deadline`] brings it up to date.
    deadline: Option<Millis>,
}

#[derive(Debug, Default, PartialEq)]
struct Index {
    /// The member id of each `group.instance.id`.
    static_members: BTreeMap<StrBytes, StrBytes>,
    /// The number of members that support each assignor.
    supporters: BTreeMap<StrBytes, usize>,
    joining: usize,
    unsynced: usize,
}

impl Index {
    fn add(&mut self, id: &StrBytes, member: &Member) {
        self.static_members.extend(member.instance_id.clone().map(|instance_id| (instance_id, id.clone())));
        for name in protocol_names(member) {
            *self.supporters.entry(name.clone()).or_default() += 1;
        }
        self.joining += usize::from(member.is_joining());
        self.unsynced += usize::from(matches!(member.phase, Phase::Joined));
    }

    fn remove(&mut self, member: &Member) {
        if let Some(instance_id) = &member.instance_id {
            self.static_members.remove(instance_id);
        }
        for name in protocol_names(member) {
            match self.supporters.get_mut(name) {
                Some(count @ 2..) => *count -= 1,
                _ => _ = self.supporters.remove(name),
            }
        }
        self.joining -= usize::from(member.is_joining());
        self.unsynced -= usize::from(matches!(member.phase, Phase::Joined));
    }
}

/// Returns the member's assignor names, deduplicated because a client may list an assignor twice.
fn protocol_names(member: &Member) -> BTreeSet<&StrBytes> {
    member.protocols.iter().map(|protocol| &protocol.name).collect()
}

impl Deref for Members {
    type Target = BTreeMap<StrBytes, Member>;

    fn deref(&self) -> &Self::Target {
        &self.by_id
    }
}

impl Members {
    pub(crate) fn insert(&mut self, id: StrBytes, member: Member) {
        self.remove(&id);
        self.index.add(&id, &member);
        self.wake_by(member.deadline());
        self.by_id.insert(id, member);
    }

    pub(super) fn remove(&mut self, id: &StrBytes) -> Option<Member> {
        self.by_id.remove(id).inspect(|member| self.index.remove(member))
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&Member) -> bool) {
        for (_, member) in self.by_id.extract_if(.., |_, member| !keep(member)) {
            self.index.remove(&member);
        }
    }

    /// Changes a member, if it exists.
    pub(super) fn update(&mut self, id: &StrBytes, change: impl FnOnce(&mut Member)) {
        // Reinsert with the stored key, because `id` may be a slice that keeps a whole request buffer alive.
        let Some((id, mut member)) = self.by_id.remove_entry(id) else { return };
        self.index.remove(&member);
        change(&mut member);
        self.insert(id, member);
    }

    pub(crate) fn update_all(&mut self, mut change: impl FnMut(&StrBytes, &mut Member)) {
        for id in Vec::from_iter(self.by_id.keys().cloned()) {
            self.update(&id, |member| change(&id, member));
        }
    }

    /// Restarts a member's session timeout. Cheaper than [`Self::update`], because no index changes.
    pub(super) fn renew_session(&mut self, id: &StrBytes, now: Millis) {
        let Some(member) = self.by_id.get_mut(id) else { return };
        member.renew_session(now);
        let deadline = member.deadline();
        self.wake_by(deadline);
    }

    pub(super) fn static_member(&self, instance_id: &StrBytes) -> Option<&StrBytes> {
        self.index.static_members.get(instance_id)
    }

    pub(super) fn all_support(&self, protocol: &StrBytes) -> bool {
        self.index.supporters.get(protocol) == Some(&self.len())
    }

    pub(super) fn are_all_joining(&self) -> bool {
        self.index.joining == self.len()
    }

    /// Whether a member has joined this generation and has not sent its SyncGroup.
    pub(super) const fn has_unsynced(&self) -> bool {
        self.index.unsynced > 0
    }

    pub(super) const fn deadline(&self) -> Option<Millis> {
        self.deadline
    }

    /// Sets the deadline to `time` if that is earlier.
    pub(super) fn wake_by(&mut self, time: Option<Millis>) {
        self.deadline = self.deadline.into_iter().chain(time).min();
    }

    pub(super) fn recompute_deadline(&mut self) {
        self.deadline = self.values().filter_map(Member::deadline).min();
        if cfg!(debug_assertions) {
            let mut rebuilt = Index::default();
            self.iter().for_each(|(id, member)| rebuilt.add(id, member));
            assert_eq!(self.index, rebuilt, "the indexes follow from the members");
        }
    }
}
