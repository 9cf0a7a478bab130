//! Restricts regex subscriptions to the topics that a member is authorized to describe.

use std::fmt;
use std::sync::Arc;

use wire::ids::TopicName;

use super::Topics;

type Retain = dyn Fn(&mut Vec<TopicName>) + Send + Sync;

/// Filters out the topics that a member is not authorized to describe. The default filter allows every topic.
#[derive(Clone, Default)]
pub struct TopicFilter(Option<Arc<Retain>>);

impl TopicFilter {
    /// Creates a filter from `retain`, a function that removes unauthorized topics from a list.
    pub fn new(retain: impl Fn(&mut Vec<TopicName>) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(retain)))
    }

    /// The names of the topics that pass, and of the others.
    pub(super) fn partition(&self, topics: &dyn Topics) -> (Vec<TopicName>, Vec<TopicName>) {
        let Some(retain) = &self.0 else { return (topics.names(), Vec::new()) };
        let mut hidden = topics.names();
        let mut names = hidden.clone();
        retain(&mut names);
        let passing = std::collections::HashSet::<_>::from_iter(&names);
        hidden.retain(|name| !passing.contains(name));
        (names, hidden)
    }

    pub(super) fn names(&self, topics: &dyn Topics) -> Vec<TopicName> {
        let mut names = topics.names();
        if let Some(retain) = &self.0 {
            retain(&mut names);
        }
        names
    }
}

impl fmt::Debug for TopicFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TopicFilter").finish_non_exhaustive()
    }
}
