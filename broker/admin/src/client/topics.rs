//! Topics, with the replicas and the leader of each partition.

use kafka_protocol::messages::DescribeTopicPartitionsRequest;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponsePartition;
use wire::ids::{BrokerId, TopicId, TopicName, TopicPartition};

use super::{Admin, Error, Peer, Results, Route, broker_ids, check, only, topic_name};

/// A topic.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Topic {
    /// Its name.
    pub name: TopicName,
    /// Its id.
    pub id: TopicId,
    /// Whether this is an internal topic, such as `__consumer_offsets`.
    pub is_internal: bool,
    /// The topic's partitions, sorted by index.
    pub partitions: Vec<Partition>,
}

/// A partition.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Partition {
    /// Its topic and index.
    pub name: TopicPartition,
    /// The leader; `None` while the partition is offline.
    pub leader: Option<BrokerId>,
    pub(crate) leader_epoch: i32,
    /// The assigned replicas, preferred leader first. Includes both old and new replicas during a reassignment.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// The replicas whose broker or directory is down.
    pub offline: Vec<BrokerId>,
}

impl Topic {
    /// The partition with this index.
    #[must_use]
    pub fn partition(&self, index: i32) -> Option<&Partition> {
        let position = self.partitions.binary_search_by_key(&index, |it| it.name.partition).ok()?;
        self.partitions.get(position)
    }

    /// The names of its partitions.
    pub fn partition_names(&self) -> impl Iterator<Item = TopicPartition> {
        self.partitions.iter().map(|partition| partition.name.clone())
    }
}

impl Admin {
    /// Every topic that the user may describe, internal ones too, sorted by name.
    ///
    /// # Errors
    /// If no broker responds in time.
    pub async fn all_topics(&self) -> Result<Vec<Topic>, Error> {
        let described =
            self.with_peer(Route::Any, async |peer| self.describe_topics(peer, &[]).await).await?;
        // Skip topics with an error: they were deleted between two pages of the response.
        Ok(described.into_values().flatten().collect())
    }

    /// The topics with these names.
    pub async fn topics(&self, names: impl IntoIterator<Item = String>) -> Results<String, Topic> {
        let send = async |peer: &Peer, names: &[String]| {
            Ok(self.describe_topics(peer, names).await?.into_iter().collect())
        };
        self.call_each(names, |_| Route::Any, send).await
    }

    /// The topic with this name.
    ///
    /// # Errors
    /// If it does not exist, or no broker responds in time.
    pub async fn topic(&self, name: &str) -> Result<Topic, Error> {
        only(self.topics([name.to_owned()]).await)
    }

    /// Describes the named topics, or all topics if `names` is empty, and caches their partition leaders.
    ///
    /// This does not use the Metadata API, because its leaders can be misleading: for a leaderless partition,
    /// Plimsoll reports a placeholder leader there, so that clients contact a broker and get an error that explains
    /// the outage.
    pub(crate) async fn describe_topics(
        &self,
        peer: &Peer,
        names: &[String],
    ) -> Result<Results<String, Topic>, Error> {
        let requested = names.iter().map(|name| TopicRequest::default().with_name(topic_name(name)));
        let mut request = DescribeTopicPartitionsRequest::default().with_topics(requested.collect());
        let mut topics = Results::<String, Topic>::new();
        loop {
            let page = peer.call(request.clone()).await?;
            for listed in page.topics {
                let name = listed.name.unwrap_or_default().to_string();
                let empty = check(listed.error_code, None).map(|()| Topic {
                    name: name.as_str().into(),
                    id: TopicId(listed.topic_id),
                    is_internal: listed.is_internal,
                    partitions: Vec::new(),
                });
                if let Ok(topic) = topics.entry(name).or_insert(empty) {
                    topic.partitions.extend(listed.partitions.iter().map(|it| partition(&topic.name, it)));
                }
            }

            let Some(next) = page.next_cursor else { break };
            let cursor = Cursor::default().with_topic_name(next.topic_name);
            request.cursor = Some(cursor.with_partition_index(next.partition_index));
        }

        let mut state = self.state.lock();
        for topic in topics.values_mut().flatten() {
            topic.partitions.sort_by_key(|partition| partition.name.partition);
            for partition in &topic.partitions {
                match partition.leader {
                    Some(leader) => state.leaders.insert(partition.name.clone(), leader),
                    None => state.leaders.remove(&partition.name),
                };
            }
        }
        Ok(topics)
    }
}

fn partition(topic: &TopicName, listed: &DescribeTopicPartitionsResponsePartition) -> Partition {
    Partition {
        name: TopicPartition { topic: topic.clone(), partition: listed.partition_index },
        leader: Some(BrokerId(listed.leader_id.0)).filter(|leader| leader.0 >= 0),
        leader_epoch: listed.leader_epoch,
        replicas: broker_ids(&listed.replica_nodes),
        isr: broker_ids(&listed.isr_nodes),
        offline: broker_ids(&listed.offline_replicas),
    }
}
