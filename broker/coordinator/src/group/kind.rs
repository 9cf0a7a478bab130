//! One group: its offsets, and the members by whichever protocol they speak.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::protocol::StrBytes;

use crate::journal::{Content, Entry, Millis, Record};

use super::classic::{ClassicGroup, State};
use super::consumer::{ConsumerGroup, GroupState};
use super::offsets::Offsets;
use super::share::{ShareGroup, ShareGroupState};
use super::streams::StreamsGroup;
use super::{Commit, Context, PostCommit, Step, Topics};

/// The group's type, which decides where partitions are assigned.
#[derive(Debug)]
pub(crate) enum Kind {
    /// One of the members.
    Classic(ClassicGroup),
    /// The coordinator.
    Consumer(ConsumerGroup),
    /// The coordinator, and several members can have the same.
    Share(ShareGroup),
    /// The coordinator, as tasks of a topology.
    Streams(StreamsGroup),
}

#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) id: StrBytes,
    pub(crate) kind: Kind,
    pub(crate) offsets: Offsets,
    /// The empty classic group that a first heartbeat has replaced, in case that heartbeat is refused.
    replaced: Option<Box<ClassicGroup>>,
    /// The tombstones of the type that the group had before, until the log has them.
    pub(crate) former_tombstones: Vec<Record>,
}

impl Group {
    pub(crate) fn new(id: StrBytes, wall: Millis) -> Self {
        Self {
            kind: Kind::Classic(ClassicGroup::new(id.clone(), wall)),
            offsets: Offsets::default(),
            id,
            replaced: None,
            former_tombstones: Vec::new(),
        }
    }

    /// An empty group changes to the protocol of who joins.
    pub(crate) fn become_classic_if_empty(&mut self, context: &mut Context<'_>) {
        if matches!(self.kind, Kind::Consumer(_) | Kind::Streams(_)) && self.has_no_members() {
            context.append(self.own_tombstones(), Step::Nothing);
            self.former_tombstones = self.tombstones();
            self.kind = Kind::Classic(ClassicGroup::new(self.id.clone(), context.wall));
        }
    }

    /// Puts the former type's tombstones before an entry's records. If the log had records of both types, compaction
    /// could bring the former one back.
    pub(crate) fn remove_former_type_with(&self, entry: &mut Entry<PostCommit>) {
        let Content::Records(_, records) = &mut entry.content else { return };
        if self.former_tombstones.is_empty() {
            return;
        }
        let missing: Vec<_> =
            self.former_tombstones.iter().filter(|it| !records.contains(it)).cloned().collect();
        records.splice(..0, missing);
        let then = Box::new(std::mem::replace(&mut entry.then, PostCommit(Step::Nothing)));
        entry.then = PostCommit(Step::Retyped { group_id: self.id.clone(), then });
    }

    /// The group for who joins by the consumer protocol, unless the members that it has cannot follow.
    pub(crate) fn as_consumer(
        &mut self,
        joins: bool,
        context: &mut Context<'_>,
    ) -> Option<&mut ConsumerGroup> {
        if joins && let Kind::Classic(group) = &mut self.kind {
            let upgraded = if group.state == State::Empty && group.protocol_type.is_none() {
                ConsumerGroup::new(self.id.clone(), GroupState::default())
            } else if group.members.is_empty() {
                ConsumerGroup::upgraded(self.id.clone(), GroupState::default(), context)
            } else {
                group.upgrade(context)?
            };
            self.replace(Kind::Consumer(upgraded));
        }
        match &mut self.kind {
            Kind::Consumer(group) => Some(group),
            Kind::Classic(_) | Kind::Share(_) | Kind::Streams(_) => None,
        }
    }

    /// The group as a streams group. A member that joins can take over an empty classic group and its offsets.
    pub(crate) fn as_streams(&mut self, joins: bool) -> Option<&mut StreamsGroup> {
        if joins && matches!(self.kind, Kind::Classic(_)) && self.has_no_members() {
            self.replace(Kind::Streams(StreamsGroup::new(self.id.clone())));
        }
        match &mut self.kind {
            Kind::Streams(group) => Some(group),
            Kind::Classic(_) | Kind::Consumer(_) | Kind::Share(_) => None,
        }
    }

    fn replace(&mut self, kind: Kind) {
        if let Kind::Classic(group) = std::mem::replace(&mut self.kind, kind) {
            self.replaced = group.members.is_empty().then(|| Box::new(group));
        }
    }

    /// A refused first heartbeat must not change the group's type.
    pub(crate) fn restore_if_unwritten(&mut self) {
        let is_unwritten = match &self.kind {
            Kind::Consumer(group) => group.is_unwritten(),
            Kind::Streams(group) => group.is_unwritten(),
            Kind::Classic(_) | Kind::Share(_) => false,
        };
        if is_unwritten && let Some(group) = self.replaced.take() {
            self.kind = Kind::Classic(*group);
        }
    }

    /// The group as a share group, if it is one or nothing yet.
    pub(crate) fn as_share(&mut self) -> Option<&mut ShareGroup> {
        if self.is_unheard_of() {
            self.kind = Kind::Share(ShareGroup::new(self.id.clone(), ShareGroupState::default()));
        }
        match &mut self.kind {
            Kind::Share(group) => Some(group),
            Kind::Classic(_) | Kind::Consumer(_) | Kind::Streams(_) => None,
        }
    }

    /// A group of which only members of the classic protocol are left is theirs again.
    pub(crate) fn downgrade_if_all_classic(&mut self, context: &mut Context<'_>) {
        if let Kind::Consumer(group) = &self.kind
            && group.is_all_classic()
            && group.state.members.len() <= context.config.group_size_max
            && context.topics.protocol_settings(&self.id).migration_policy.allows_downgrade()
        {
            self.former_tombstones.extend(group.all_tombstones().into_iter().map(Record::from));
            self.kind = Kind::Classic(group.downgrade(context));
        }
    }

    pub(crate) fn has_no_members(&self) -> bool {
        match &self.kind {
            Kind::Classic(group) => group.state == State::Empty,
            Kind::Consumer(group) => group.is_empty(),
            Kind::Share(group) => group.is_empty(),
            Kind::Streams(group) => group.is_empty(),
        }
    }

    /// Whether forgetting it loses nothing.
    pub(crate) fn is_gone(&self) -> bool {
        self.has_no_members() && self.offsets.is_empty()
    }

    /// Whether the log has nothing of it.
    pub(crate) fn is_unheard_of(&self) -> bool {
        let is_new = match &self.kind {
            Kind::Classic(group) => group.protocol_type.is_none() && group.expected.is_empty(),
            Kind::Consumer(_) | Kind::Streams(_) => false,
            Kind::Share(group) => group.is_gone(),
        };
        is_new && self.is_gone() && self.former_tombstones.is_empty()
    }

    /// The records that take a group without members out of the log. A share group takes itself out.
    pub(crate) fn tombstones(&self) -> Vec<Record> {
        let own = self.own_tombstones();
        let former = self.former_tombstones.iter().filter(|tombstone| !own.contains(tombstone));
        former.chain(&own).cloned().collect()
    }

    fn own_tombstones(&self) -> Vec<Record> {
        fn encoded(records: Vec<impl Into<Record>>) -> Vec<Record> {
            records.into_iter().map(Into::into).collect()
        }
        match self.kind {
            Kind::Classic(_) => encoded(super::classic::tombstones(&self.id)),
            Kind::Consumer(_) => encoded(super::consumer::tombstones(&self.id)),
            Kind::Streams(_) => encoded(super::streams::tombstones(&self.id)),
            Kind::Share(_) => Vec::new(),
        }
    }

    pub(crate) fn deadline(&self) -> Option<Millis> {
        match &self.kind {
            Kind::Classic(group) => group.deadline(),
            Kind::Consumer(group) => group.deadline(),
            Kind::Share(group) => group.deadline(),
            Kind::Streams(group) => group.deadline(),
        }
    }

    pub(crate) fn tick(&mut self, context: &mut Context<'_>) {
        match &mut self.kind {
            Kind::Classic(group) => group.tick(context),
            Kind::Consumer(group) => group.advance(context),
            Kind::Share(group) => group.advance(context),
            Kind::Streams(group) => group.advance(context),
        }
    }

    pub(crate) fn list(&self) -> ListedGroup {
        match &self.kind {
            Kind::Classic(group) => group.list(),
            Kind::Consumer(group) => group.list(),
            Kind::Share(group) => group.list(),
            Kind::Streams(group) => group.list(),
        }
    }

    /// `has_member_epochs` is false for an OffsetCommit version from before KIP-848.
    pub(crate) fn may_commit(
        &mut self,
        commit: &Commit,
        has_member_epochs: bool,
        topics: &dyn Topics,
        now: Millis,
    ) -> Result<(), ResponseError> {
        // A consumer with manual assignment has no membership, and an older client's transaction names no
        // member.
        let needs_no_member = (commit.generation < 0 && self.has_no_members())
            || (commit.producer.is_some() && !commit.names_member());
        match &mut self.kind {
            Kind::Share(_) => Err(ResponseError::GroupIdNotFound),
            _ if needs_no_member => Ok(()),
            Kind::Classic(group) => group.may_commit(commit, now),
            Kind::Consumer(group) => group.may_commit(commit, has_member_epochs, topics),
            Kind::Streams(group) => group.may_commit(commit, has_member_epochs),
        }
    }
}
