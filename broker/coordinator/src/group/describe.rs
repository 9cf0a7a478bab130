//! Lists and describes groups. These requests normally read the committed state. A classic group's members are read
//! from the latest in-memory state instead, because they are only written to the log when a rebalance ends.

use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::share_group_describe_response::DescribedGroup as DescribedShareGroup;
use kafka_protocol::protocol::StrBytes;
use wire::messages::streams::DescribedGroup as DescribedStreamsGroup;
use wire::records::group::GroupMetadataValue;

use super::Groups;
use super::classic::ClassicGroup;
use super::driver::Group;
use super::kind::Kind;
use super::runtime::Stored;

impl Groups {
    /// Handles `DescribeGroups` for one group.
    #[must_use]
    pub fn describe(&self, group_id: &StrBytes) -> Option<DescribedGroup> {
        self.visible(group_id)?.read_classic(ClassicGroup::describe)
    }

    /// Handles `ConsumerGroupDescribe` for one group.
    #[must_use]
    pub fn describe_consumer_group(&self, group_id: &StrBytes) -> Option<DescribedConsumerGroup> {
        let Stored::Consumer(state) = self.visible(group_id)?.runtime.committed() else { return None };
        Some(state.describe(group_id, &*self.topics))
    }

    /// Handles `ShareGroupDescribe` for one group.
    #[must_use]
    pub fn describe_share_group(&self, group_id: &StrBytes) -> Option<DescribedShareGroup> {
        let Stored::Share(state) = self.visible(group_id)?.runtime.committed() else { return None };
        Some(state.describe(group_id, &*self.topics))
    }

    /// Handles `StreamsGroupDescribe` for one group.
    #[must_use]
    pub fn describe_streams_group(
        &self,
        group_id: &StrBytes,
        with_description: bool,
    ) -> Option<DescribedStreamsGroup> {
        let group = self.visible(group_id)?;
        let Stored::Streams(state) = group.runtime.committed() else { return None };
        let mut described = state.describe(group_id);
        if with_description && let Kind::Streams(group) = &group.kind {
            group.attach_description(&mut described);
        }
        Some(described)
    }

    /// Kafka's error message for describing a group that is missing, or is not of the type `kind`.
    #[must_use]
    pub fn not_found_message(&self, group_id: &StrBytes, kind: &str) -> String {
        if self.visible(group_id).is_some() {
            format!("Group {group_id} is not a {kind} group.")
        } else {
            format!("Group {group_id} not found.")
        }
    }

    /// Returns this coordinator's groups for a `ListGroups` response.
    pub fn list(&self) -> impl Iterator<Item = ListedGroup> {
        self.groups.values().filter(|group| group.is_visible).filter_map(Group::list)
    }

    fn visible(&self, group_id: &StrBytes) -> Option<&Group> {
        self.groups.get(group_id).filter(|group| group.is_visible)
    }
}

impl Group {
    fn list(&self) -> Option<ListedGroup> {
        let (group_type, state) = match self.runtime.committed() {
            Stored::Nothing | Stored::Classic(_) => return self.read_classic(ClassicGroup::list),
            Stored::Consumer(state) => ("consumer", state.name()),
            Stored::Share(state) => ("share", state.name()),
            Stored::Streams(state) => ("streams", state.name()),
        };
        let listed = ListedGroup::default()
            .with_group_id(self.kind.id().clone().into())
            .with_protocol_type(group_type.into())
            .with_group_state(state.into())
            .with_group_type(group_type.into());
        Some(listed)
    }

    fn read_classic<T>(&self, read: impl FnOnce(&ClassicGroup) -> T) -> Option<T> {
        let id = self.kind.id().clone();
        match (self.runtime.committed(), &self.kind) {
            (Stored::Consumer(_) | Stored::Share(_) | Stored::Streams(_), _) => None,
            (_, Kind::Classic(group)) if !self.is_deleted() => Some(read(group)),
            // Read the last committed record, because the group's deletion or type change is not committed yet.
            (Stored::Classic(value), _) => {
                let mut value = GroupMetadataValue::clone(value);
                if self.is_deleted() {
                    value.members.clear();
                }
                Some(read(&ClassicGroup::from_record(id, value.into(), 0)))
            }
            (Stored::Nothing, _) => Some(read(&ClassicGroup::new(id, 0))),
        }
    }
}
