//! The follower's side of a fetch session (KIP-227): each request names only the partitions that have
//! changed.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{FetchRequest, TopicName as KafkaTopicName};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;
use wire::ids::TopicName;

/// Identifies a partition by topic id and partition index.
pub(super) type Key = (Uuid, i32);

/// The epoch of a request that begins a session.
const INITIAL_EPOCH: i32 = 0;

/// The follower's state of a fetch session.
#[derive(Debug, Default)]
pub(super) struct FetchSession {
    id: i32,
    epoch: i32,
    /// The partitions in the leader's copy of the session.
    established: HashMap<Key, TopicName>,
    /// The partitions that the next request adds or updates.
    changed: HashMap<Key, (TopicName, FetchPartition)>,
    forgotten: Vec<(Key, TopicName)>,
}

impl FetchSession {
    /// Whether the next request is a full fetch.
    pub(super) fn is_new(&self) -> bool {
        self.epoch == INITIAL_EPOCH
    }

    /// Whether there is nothing to fetch.
    pub(super) fn is_empty(&self) -> bool {
        self.established.is_empty() && self.changed.is_empty()
    }

    /// Whether the leader has the partition in this session.
    pub(super) fn contains(&self, key: Key) -> bool {
        self.established.contains_key(&key)
    }

    /// Resets the session, for use when this follower cannot be sure which partitions the leader has in it. The
    /// session id is kept, so that the next fetch, which is a full one, makes the leader close the old session.
    pub(super) fn restart(&mut self) {
        *self = Self { id: self.id, ..Self::default() };
    }

    /// Adds a partition, or updates its fetch position.
    pub(super) fn want(&mut self, topic: &TopicName, id: Uuid, wanted: FetchPartition) {
        self.changed.insert((id, wanted.partition), (topic.clone(), wanted));
    }

    /// Removes a partition from the session.
    pub(super) fn forget(&mut self, key: Key) {
        self.changed.remove(&key);
        if let Some(topic) = self.established.remove(&key) {
            self.forgotten.push((key, topic));
        }
    }

    /// Moves the pending changes into a request.
    pub(super) fn fill(&mut self, request: FetchRequest) -> FetchRequest {
        let name = |topic: &TopicName| KafkaTopicName(StrBytes::from_string(topic.as_str().to_owned()));
        let mut topics: HashMap<Uuid, FetchTopic> = HashMap::new();
        for ((id, index), (topic, wanted)) in self.changed.drain() {
            let named = topics
                .entry(id)
                .or_insert_with(|| FetchTopic::default().with_topic(name(&topic)).with_topic_id(id));
            named.partitions.push(wanted);
            self.established.insert((id, index), topic);
        }
        let mut forgotten: HashMap<Uuid, ForgottenTopic> = HashMap::new();
        // Skip partitions that were added again after they were forgotten.
        for ((id, index), topic) in
            self.forgotten.drain(..).filter(|(key, _)| !self.established.contains_key(key))
        {
            let named = match forgotten.entry(id) {
                Entry::Occupied(named) => named.into_mut(),
                Entry::Vacant(entry) => {
                    entry.insert(ForgottenTopic::default().with_topic(name(&topic)).with_topic_id(id))
                }
            };
            named.partitions.push(index);
        }
        request
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(topics.into_values().collect())
            .with_forgotten_topics_data(forgotten.into_values().collect())
    }

    /// Advances the session epoch after a response with session id `id`. An id of 0 means that the leader's session
    /// cache is full, so the next fetch is a full one again.
    pub(super) fn advance(&mut self, id: i32) {
        match id {
            0 => self.restart(),
            _ => (self.id, self.epoch) = (id, if self.epoch == i32::MAX { 1 } else { self.epoch + 1 }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn want(session: &mut FetchSession, partition: i32, offset: i64) {
        let wanted = FetchPartition::default().with_partition(partition).with_fetch_offset(offset);
        session.want(&"t".into(), Uuid::from_u128(7), wanted);
    }

    fn next_request(session: &mut FetchSession) -> (i32, Vec<(i32, i64)>, Vec<i32>) {
        let request = session.fill(FetchRequest::default());
        let named = request.topics.iter().flat_map(|topic| &topic.partitions);
        let mut named: Vec<_> = named.map(|wanted| (wanted.partition, wanted.fetch_offset)).collect();
        named.sort_unstable();
        let forgotten = request.forgotten_topics_data.into_iter().flat_map(|topic| topic.partitions);
        (request.session_epoch, named, forgotten.collect())
    }

    #[test]
    fn an_incremental_request_has_only_the_changes() {
        let mut session = FetchSession::default();
        want(&mut session, 0, 5);
        want(&mut session, 1, 6);
        assert_eq!(next_request(&mut session), (0, vec![(0, 5), (1, 6)], vec![]));
        session.advance(42);
        assert_eq!(next_request(&mut session), (1, vec![], vec![]));
        session.advance(42);
        want(&mut session, 0, 9);
        session.forget((Uuid::from_u128(7), 1));
        assert_eq!(next_request(&mut session), (2, vec![(0, 9)], vec![1]));
        session.advance(42);
        session.forget((Uuid::from_u128(7), 0));
        want(&mut session, 0, 3);
        assert_eq!(next_request(&mut session), (3, vec![(0, 3)], vec![]), "wanted again");
        session.restart();
        assert!(session.is_new() && session.is_empty());
    }
}
