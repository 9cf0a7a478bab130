//! In-memory topic metadata.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use coordinator::group::{Topic, Topics};
use uuid::Uuid;
use wire::ids::{TopicId, TopicName};

/// Topics by name, with their numbers of partitions.
#[derive(Clone, Debug, Default)]
pub(crate) struct FixedTopics(Arc<Mutex<BTreeMap<String, i32>>>);

impl FixedTopics {
    pub(crate) fn new(topics: &[(&str, i32)]) -> Self {
        let topics = topics.iter().map(|(name, partitions)| ((*name).to_owned(), *partitions));
        Self(Arc::new(Mutex::new(topics.collect())))
    }

    pub(crate) fn topics(&self) -> MutexGuard<'_, BTreeMap<String, i32>> {
        self.0.lock().expect("no test has panicked with it")
    }

    fn find(&self, wanted: impl Fn(&Topic) -> bool) -> Option<Topic> {
        let topics = self.topics();
        let topic = |(at, (name, partitions)): (u128, (&String, &i32))| Topic {
            id: TopicId(Uuid::from_u128(at)),
            name: name.into(),
            partitions: *partitions,
        };
        (1..).zip(&*topics).map(topic).find(wanted)
    }
}

impl Topics for FixedTopics {
    fn version(&self) -> i64 {
        self.topics().values().map(|partitions| i64::from(*partitions) + 1).sum()
    }

    fn by_name(&self, name: &str) -> Option<Topic> {
        self.find(|topic| topic.name.as_str() == name)
    }

    fn by_id(&self, id: TopicId) -> Option<Topic> {
        self.find(|topic| topic.id == id)
    }

    fn names(&self) -> Vec<TopicName> {
        self.topics().keys().map(TopicName::from).collect()
    }
}
