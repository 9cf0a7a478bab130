//! The members of a share group, and the topics that they subscribe to.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

use crate::group::classic::Client;
use crate::group::consumer::Partitions;
use crate::group::members::{Counts, Index, IndexedMembers};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) rack_id: Option<StrBytes>,
    pub(super) client: Client,
    pub(super) topics: BTreeSet<StrBytes>,
    /// The last group epoch sent to the member.
    pub(super) epoch: i32,
    /// The previous member epoch, kept in case the last response was lost.
    pub(super) previous_epoch: i32,
    pub(super) assigned: Partitions,
}

/// A share group's members, with an index that counts the subscribers of each topic.
pub(super) type Members = IndexedMembers<Member, Counts<StrBytes>>;

impl Index<Member> for Counts<StrBytes> {
    fn update(&mut self, _: &StrBytes, before: &Member, after: &Member) {
        self.exchange(before.topics.iter(), after.topics.iter());
    }
}

impl Members {
    /// The topics that any member subscribes to.
    pub(super) fn topics(&self) -> impl Iterator<Item = &StrBytes> {
        self.index().keys()
    }

    pub(super) fn all_subscribe_to(&self, topic: &StrBytes) -> bool {
        self.index().get(topic) == self.len()
    }
}

/// The subscribed topics that exist and have share state.
#[derive(Debug, Default)]
pub(super) struct AssignableTopics {
    pub(super) ids: BTreeMap<StrBytes, TopicId>,
    /// The number of initialized partitions of each topic.
    pub(super) partitions: BTreeMap<TopicId, i32>,
}

impl AssignableTopics {
    pub(super) fn subscribed_by(&self, member: &Member) -> BTreeSet<TopicId> {
        member.topics.iter().filter_map(|name| self.ids.get(name)).copied().collect()
    }
}
