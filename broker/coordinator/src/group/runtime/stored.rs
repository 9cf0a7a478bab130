//! Snapshots of a group's persistent state, and the records that turn one into another.

use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;
use wire::records::group::GroupMetadataValue;

use crate::group::consumer::{self, GroupState};
use crate::group::share::{self, ShareGroupState};
use crate::group::streams::{self, StreamsState};
use crate::group::{Topics, classic};
use crate::journal::Record;

/// A snapshot of a group's persistent state. The state is copy-on-write ([`Arc::make_mut`]), so snapshots are
/// cheap, and pointer equality shows that nothing has changed.
#[derive(Clone, Debug, Default)]
pub(crate) enum Stored {
    /// The log has no metadata record for the group, although it may have committed offsets.
    #[default]
    Nothing,
    Classic(Arc<GroupMetadataValue>),
    Consumer(Arc<GroupState>),
    Share(Arc<ShareGroupState>),
    Streams(Arc<StreamsState>),
}

impl Stored {
    pub(super) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Nothing, Self::Nothing) => true,
            (Self::Classic(one), Self::Classic(other)) => Arc::ptr_eq(one, other),
            (Self::Consumer(one), Self::Consumer(other)) => Arc::ptr_eq(one, other),
            (Self::Share(one), Self::Share(other)) => Arc::ptr_eq(one, other),
            (Self::Streams(one), Self::Streams(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }

    /// Returns the log records that turn this state into `next`. If the group was deleted or changed its type in
    /// between (`is_replacement`), they start with tombstones for the old group's records. Without those, compaction
    /// would keep the old records, and a replay could bring the old group back.
    pub(super) fn changes(
        &self,
        next: &Self,
        is_replacement: bool,
        group_id: &StrBytes,
        topics: &dyn Topics,
    ) -> Vec<Record> {
        if self.is_same(next) {
            return Vec::new();
        }
        match (self, next) {
            (Self::Classic(_), Self::Classic(_)) => next.creation(group_id, topics),
            (Self::Consumer(former), Self::Consumer(next)) if !is_replacement => {
                consumer_changes(group_id, former, next, topics)
            }
            (Self::Share(former), Self::Share(next)) if !is_replacement => {
                encode(share::changes(group_id, former, next))
            }
            (Self::Streams(former), Self::Streams(next)) if !is_replacement => {
                encode(streams::changes(group_id, former, next))
            }
            // The log may hold offset commits for this group id, from which Apache Kafka implicitly creates a classic
            // group on replay. Write a classic group tombstone first, so that Kafka does not find a group of the
            // wrong type when it replays the new group's records.
            (Self::Nothing, Self::Share(_) | Self::Streams(_)) => {
                [encode(classic::tombstones(group_id)), next.creation(group_id, topics)].concat()
            }
            _ => [self.tombstones(group_id), next.creation(group_id, topics)].concat(),
        }
    }

    fn creation(&self, group_id: &StrBytes, topics: &dyn Topics) -> Vec<Record> {
        match self {
            Self::Nothing => Vec::new(),
            Self::Classic(value) => vec![classic::record(group_id, value).into()],
            Self::Consumer(state) => consumer_changes(group_id, &GroupState::default(), state, topics),
            Self::Share(state) => encode(share::changes(group_id, &ShareGroupState::default(), state)),
            Self::Streams(state) => encode(streams::changes(group_id, &StreamsState::default(), state)),
        }
    }

    /// The members' tombstones followed by the group's, in the order that Kafka requires on replay.
    fn tombstones(&self, group_id: &StrBytes) -> Vec<Record> {
        let (mut records, own) = match self {
            Self::Nothing => return Vec::new(),
            Self::Classic(_) => return encode(classic::tombstones(group_id)),
            Self::Share(state) => {
                return encode(share::changes(group_id, state, &ShareGroupState::default()));
            }
            Self::Consumer(state) => (
                encode(consumer::changes(group_id, state, &GroupState::default())),
                encode(consumer::tombstones(group_id)),
            ),
            Self::Streams(state) => (
                encode(streams::changes(group_id, state, &StreamsState::default())),
                encode(streams::tombstones(group_id)),
            ),
        };
        records.retain(|record| record.value.is_none());
        records.extend(own);
        records
    }
}

fn consumer_changes(
    group_id: &StrBytes,
    former: &GroupState,
    next: &GroupState,
    topics: &dyn Topics,
) -> Vec<Record> {
    let mut records = consumer::changes(group_id, former, next);
    if !records.is_empty() && topics.protocol_settings(group_id).has_first_release_brokers {
        records.iter_mut().for_each(consumer::encode_for_first_release);
    }
    encode(records)
}

fn encode(records: Vec<impl Into<Record>>) -> Vec<Record> {
    records.into_iter().map(Into::into).collect()
}
