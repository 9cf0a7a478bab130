//! Derives a topology's tasks and the partition counts of its internal topics from the cluster's topics.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;
use wire::messages::streams::{CopartitionGroup, Status, Subtopology, TopicInfo};

use super::status::{StreamsError, StreamsStatus, summarize};
use super::topology::{GroupTopology, inputs, internal_topics};
use crate::group::Topics;
use crate::group::consumer::topics_hash;

/// The maximum number of input partitions over all subtopologies. It also bounds the number of tasks.
const INPUT_PARTITIONS_MAX: i64 = 100_000;

type Counts = BTreeMap<StrBytes, i32>;

/// A topology resolved against the cluster's current topics.
#[derive(Debug, Default, PartialEq)]
pub(super) struct ConfiguredTopology {
    /// A hash of the metadata of the topology's existing topics, used to detect changes.
    pub(super) topics_hash: i64,
    /// The reason why no task can run yet.
    pub(super) status: Option<Status>,
    /// The internal topics to create, with their partition counts.
    pub(super) missing: Vec<TopicInfo>,
    /// The subtopologies by id. Empty unless the topology is ready.
    pub(super) subtopologies: BTreeMap<StrBytes, ConfiguredSubtopology>,
    /// The partition count of each topic that exists.
    pub(super) counts: Counts,
}

#[derive(Debug, PartialEq)]
pub(super) struct ConfiguredSubtopology {
    pub(super) tasks: i32,
    pub(super) is_stateful: bool,
    pub(super) inputs: BTreeSet<StrBytes>,
}

enum Fault {
    /// The topology cannot run yet, but may once the cluster's topics change.
    NotReady(Status),
    Invalid(String),
}

impl ConfiguredTopology {
    pub(super) fn new(topology: &GroupTopology, topics: &dyn Topics) -> Result<Self, StreamsError> {
        let mut configured = Self::default();
        let mut counts_by_id = BTreeMap::new();
        for sub in topology.subtopologies() {
            for name in sub.source_topics.iter().chain(internal_topics(sub).map(|topic| &topic.name)) {
                if let Some(topic) = topics.by_name(name) {
                    configured.counts.insert(name.clone(), topic.partitions);
                    counts_by_id.insert(topic.id, topic.partitions);
                }
            }
        }
        configured.topics_hash = topics_hash(&counts_by_id);
        match configured.derive(topology.subtopologies()) {
            Ok(()) => Ok(configured),
            Err(Fault::NotReady(status)) => Ok(Self { status: Some(status), ..configured }),
            Err(Fault::Invalid(message)) => Err(StreamsError::invalid_topology(message)),
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.status.is_none()
    }

    fn derive(&mut self, subs: &[Subtopology]) -> Result<(), Fault> {
        let sources = subs.iter().flat_map(|sub| &sub.source_topics);
        let missing: BTreeSet<_> = sources.filter(|name| !self.counts.contains_key(*name)).collect();
        if !missing.is_empty() {
            let detail = format!("Source topics {} are missing.", summarize(missing));
            return Err(Fault::NotReady(StreamsStatus::MissingSourceTopics.with(detail)));
        }

        let mut plan = Plan { existing: &self.counts, decided: Counts::new() };
        plan.count_repartition_topics(subs)?;
        for sub in subs {
            sub.copartition_groups.iter().try_for_each(|group| plan.copartition(sub, group))?;
        }
        for sub in subs {
            let tasks = plan.tasks(sub);
            plan.decided.extend(sub.state_changelog_topics.iter().map(|topic| (topic.name.clone(), tasks)));
        }

        let partitions = subs.iter().flat_map(inputs).map(|name| i64::from(plan.count(name)));
        if partitions.sum::<i64>() > INPUT_PARTITIONS_MAX {
            return Err(Fault::Invalid(format!(
                "The topology reads more than {INPUT_PARTITIONS_MAX} partitions."
            )));
        }

        self.missing = plan.missing_topics(subs)?;
        if !self.missing.is_empty() {
            let names = summarize(self.missing.iter().map(|topic| &topic.name));
            let detail = format!("Internal topics are missing: {names}");
            return Err(Fault::NotReady(StreamsStatus::MissingInternalTopics.with(detail)));
        }

        let configured = |sub: &Subtopology| ConfiguredSubtopology {
            tasks: plan.tasks(sub),
            is_stateful: !sub.state_changelog_topics.is_empty(),
            inputs: inputs(sub).cloned().collect(),
        };
        self.subtopologies = subs.iter().map(|sub| (sub.subtopology_id.clone(), configured(sub))).collect();
        Ok(())
    }
}

/// The partition counts of the existing topics, and the counts chosen so far for the topology's internal topics.
struct Plan<'a> {
    existing: &'a Counts,
    decided: Counts,
}

impl Plan<'_> {
    fn count(&self, topic: &StrBytes) -> i32 {
        self.existing.get(topic).or_else(|| self.decided.get(topic)).copied().unwrap_or(0)
    }

    fn tasks(&self, sub: &Subtopology) -> i32 {
        inputs(sub).map(|topic| self.count(topic)).max().unwrap_or(0)
    }

    /// Derives the missing partition counts of repartition topics, each from the largest input topic of the
    /// subtopology that writes to it.
    fn count_repartition_topics(&mut self, subs: &[Subtopology]) -> Result<(), Fault> {
        let mut readers = BTreeMap::<&StrBytes, Vec<usize>>::new();
        let mut ready = BTreeSet::new();
        for (at, sub) in subs.iter().enumerate() {
            for topic in &sub.repartition_source_topics {
                readers.entry(&topic.name).or_default().push(at);
                if topic.partitions != 0 {
                    self.decided.insert(topic.name.clone(), topic.partitions);
                    ready.insert(at);
                }
            }
            ready.extend((!sub.source_topics.is_empty()).then_some(at));
        }

        let mut visited = ready.clone();
        while let Some(sub) = ready.pop_first().and_then(|at| subs.get(at)) {
            let internal =
                sub.repartition_source_topics.iter().filter_map(|topic| self.decided.get(&topic.name));
            let external = sub.source_topics.iter().filter_map(|name| self.existing.get(name));
            let count = internal.chain(external).copied().max().unwrap_or(0);
            for sink in &sub.repartition_sink_topics {
                self.decided.entry(sink.clone()).or_insert(count);
                ready.extend(readers.remove(sink).into_iter().flatten().filter(|at| visited.insert(*at)));
            }
        }

        match readers.keys().find(|name| !self.decided.contains_key(**name)) {
            Some(name) => Err(Fault::Invalid(format!(
                "Repartition topic {name} has no partition count: no subtopology writes it, or only a loop does."
            ))),
            None => Ok(()),
        }
    }

    /// Gives the repartition topics in the co-partition group `group` the same partition count as that group's source
    /// topics. If it has no source topics, uses the count that the topology sets explicitly for a repartition topic,
    /// or else the largest derived count.
    fn copartition(&mut self, sub: &Subtopology, group: &CopartitionGroup) -> Result<(), Fault> {
        let internal: Vec<_> =
            pick(&sub.repartition_source_topics, &group.repartition_source_topics).collect();
        let fixed = internal.iter().filter(|topic| topic.partitions != 0).map(|topic| &topic.name);
        let given = pick(&sub.source_topics, &group.source_topics).chain(fixed);
        let given: BTreeMap<_, _> = given.map(|name| (name, self.count(name))).collect();
        let largest = internal.iter().map(|topic| self.count(&topic.name)).max();
        let count = given.values().next().copied().or(largest).unwrap_or(0);
        if given.values().any(|other| *other != count) {
            let counts = summarize(given.iter().map(|(name, count)| format!("{name}={count}")));
            return Err(incorrectly_partitioned(format!(
                "Joined topics differ in their number of partitions: {counts}"
            )));
        }
        self.decided.extend(internal.iter().map(|topic| (topic.name.clone(), count)));
        Ok(())
    }

    fn missing_topics(&self, subs: &[Subtopology]) -> Result<Vec<TopicInfo>, Fault> {
        let mut missing = BTreeMap::new();
        for topic in subs.iter().flat_map(internal_topics) {
            let decided = self.decided.get(&topic.name).copied().unwrap_or(0);
            let partitions = if topic.partitions == 0 { decided } else { topic.partitions };
            match self.existing.get(&topic.name) {
                Some(found) if *found != partitions => {
                    return Err(incorrectly_partitioned(format!(
                        "Existing topic {} has different number of partitions: expected {partitions}, found {found}",
                        topic.name
                    )));
                }
                Some(_) => {}
                None => {
                    missing.insert(&topic.name, TopicInfo { partitions, ..topic.clone() });
                }
            }
        }
        Ok(missing.into_values().collect())
    }
}

fn pick<'a, T>(items: &'a [T], indexes: &[i16]) -> impl Iterator<Item = &'a T> {
    indexes.iter().filter_map(|at| items.get(usize::try_from(*at).ok()?))
}

fn incorrectly_partitioned(detail: String) -> Fault {
    Fault::NotReady(StreamsStatus::IncorrectlyPartitionedTopics.with(detail))
}
