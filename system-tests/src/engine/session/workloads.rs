//! Starts, stops and checks a plan's topics, producers and consumer groups.

use anyhow::{Context as _, ensure};

use super::Session;
use crate::clients::workload::{Group, History, LoadOptions, Producers, Written};
use crate::engine::workloads::has_acknowledged;
use crate::plan::{ApplicationAction, Consumer, Producer, Task};

impl<'a> Session<'a> {
    pub(super) fn start_workloads(&mut self) -> anyhow::Result<()> {
        let context = self.context;
        let plan = self.plan;
        for topic in plan.topics.iter().filter(|topic| !plan.later_topics.contains(&topic.name)) {
            context.step(&format!("create topic {}", topic.name), || {
                self.injector.create_topic(topic)?;
                // Wait until every broker knows the topic. A condition on all partitions would otherwise skip it.
                self.wait(self.timeout(), |session| session.partitions(Some(&topic.name), |_| true))
            })?;
        }
        let automatic = plan.producers.iter().filter(|producer| producer.autostart);
        let (checked, unchecked): (Vec<_>, Vec<_>) = automatic.partition(|producer| producer.check);
        for producer in &checked {
            self.start_producer(&producer.load.topic)?;
        }
        for consumer in plan.consumers.iter().filter(|consumer| consumer.autostart) {
            self.start_consumer(&consumer.group)?;
        }
        for producer in checked {
            let topic = &producer.load.topic;
            context.step(&format!("{topic} takes records"), || {
                self.wait(self.timeout(), |session| Ok(has_acknowledged(session.producers(topic)?, 1)))
            })?;
        }
        self.start_audits()?;
        // These may fill the disks, after which the others would never get their first record written.
        for producer in unchecked {
            self.start_producer(&producer.load.topic)?;
        }
        for application in plan.applications.iter().filter(|application| application.autostart) {
            self.run_step(&Task::Application(ApplicationAction::Start, application.name.clone()).into())?;
        }
        Ok(())
    }

    fn producer(&self, topic: &str) -> anyhow::Result<&'a Producer> {
        let found = self.plan.producers.iter().find(|producer| producer.load.topic == topic);
        found.with_context(|| format!("{topic} has no producer"))
    }

    /// The running producers of a topic.
    pub(crate) fn producers(&self, topic: &str) -> anyhow::Result<&Producers> {
        self.producers.get(topic).with_context(|| format!("the producer of {topic} is not running"))
    }

    /// The number of records that a running group has read.
    pub(crate) fn records_read(&self, group: &str) -> u64 {
        self.groups.get(group).map_or(0, Group::count)
    }

    pub(super) fn start_producer(&mut self, topic: &str) -> anyhow::Result<()> {
        let producer = self.producer(topic)?;
        ensure!(!self.producers.contains_key(topic), "it is already running");
        ensure!(!self.injector.is_deleted(topic), "topic {topic} does not exist");
        ensure!(!self.written.contains_key(topic), "a checked producer starts only once");
        let options = LoadOptions::default().tombstones(producer.tombstones).unchecked(!producer.check);
        let started = self.context.load_with(self.cluster(), &producer.load, options);
        self.producers.insert(topic.into(), started.with_context(|| format!("producing to {topic}"))?);
        Ok(())
    }

    pub(super) fn stop_producer(&mut self, topic: &str, abandon: bool) -> anyhow::Result<()> {
        let running = self.producers.remove(topic).context("it is not running")?;
        if self.producer(topic)?.check {
            self.written.insert(topic.into(), Some(if abandon { running.abandon() } else { running.stop() }));
        } else {
            self.context.give_up(running);
        }
        Ok(())
    }

    pub(super) fn start_consumer(&mut self, id: &str) -> anyhow::Result<()> {
        ensure!(!self.groups.contains_key(id), "it is already running");
        let consumer = self.plan.consumers.iter().find(|consumer| consumer.group == id);
        let Consumer { topic, members, kind, .. } = consumer.context("it is not defined")?;
        let group = self.context.group(self.cluster(), *kind, id, topic, *members)?;
        self.groups.insert(id.into(), group);
        Ok(())
    }

    /// Stops a topic's checked producer if it still runs, and returns what it wrote.
    pub(crate) fn written(&mut self, topic: &str) -> anyhow::Result<&Written> {
        if self.producers.contains_key(topic) {
            self.stop_producer(topic, false)?;
        }
        let written = self.written.get(topic).and_then(Option::as_ref);
        written.with_context(|| format!("no step has started the producer of {topic}"))
    }

    pub(super) fn read_back(&mut self, topic: &str) -> anyhow::Result<()> {
        self.declare_faults();
        let written = self.written(topic)?.clone();
        let verdict = self.context.verify(self.cluster(), written, Vec::new());
        // Report an unexpected exit first, since it is the likely cause of any other failure.
        self.check_processes().and(verdict).map(drop)
    }

    /// Makes the final check of a topic and its groups, which [`Self::finish`] then leaves out.
    pub(crate) fn verify(&mut self, topic: &str) -> anyhow::Result<History> {
        let context = self.context;
        let plan = self.plan;
        let longest_wait = self.written(topic)?.longest_wait();
        let written = self.written.insert(topic.into(), None).flatten().context("it is checked already")?;
        let consumers = plan.consumers.iter().filter(|consumer| consumer.topic == topic);
        let groups = consumers.map(|Consumer { group, .. }| {
            self.groups.remove(group).with_context(|| format!("no step has started group {group}"))
        });
        let groups = groups.collect::<anyhow::Result<_>>()?;
        let verdict = context.verify_delivery(self.cluster(), written, groups, plan.heal);
        let history = self.check_processes().and(verdict)?;

        if let Some(limit) = self.producer(topic)?.max_latency {
            context.step(
                &format!("{topic} is acknowledged within {}", humantime::format_duration(limit)),
                || {
                    ensure!(longest_wait <= limit, "a record waited {:.2} s", longest_wait.as_secs_f64());
                    Ok(())
                },
            )?;
        }
        Ok(history)
    }

    /// Fails if a producer stopped early because its history of sent records reached the size limit.
    pub(super) fn check_histories(&self) -> anyhow::Result<()> {
        let checked = self.plan.producers.iter().filter(|producer| producer.check);
        let mut running = checked.filter_map(|producer| self.producers.get(&producer.load.topic));
        Ok(running.try_for_each(|producers| producers.check_limit())?)
    }
}
