//! The checks at the end of every session.

use anyhow::{Context as _, ensure};

use super::Session;
use crate::action::{Action, NodeAction, Nodes};
use crate::plan::{Condition, Producer, Task};
use crate::workload::{Read, Written};

/// The records that each producer must get acknowledged after healing, unless that takes it more than a second.
const RESUMED_RECORDS: u32 = 100;

impl Session<'_> {
    /// Heals the cluster, waits for its recovery, and checks everything that the clients saw.
    pub(crate) fn finish(mut self) -> anyhow::Result<()> {
        let plan = self.plan;
        self.expected_exits.clear();
        self.check_processes()?;
        for producer in plan.producers.iter().filter(|producer| !producer.check) {
            self.producers
                .remove(&producer.load.topic)
                .into_iter()
                .for_each(|load| self.context.give_up(load));
        }
        if plan.heal {
            self.heal()?;
        }
        for application in &plan.applications {
            let name = application.name.clone();
            let task = match application.wait_for_exit {
                true => Task::Wait(Condition::Finished(name)),
                false => Task::StopApplication(name),
            };
            self.run_step(&task.into())?;
        }
        let checked = plan.producers.iter().filter(|producer| producer.check);
        let written: Vec<_> = checked
            .filter_map(|producer| Some((producer, self.producers.remove(&producer.load.topic)?.stop())))
            .collect();
        written.into_iter().try_for_each(|(producer, written)| self.verify(producer, written))?;
        self.check_processes()
    }

    fn heal(&mut self) -> anyhow::Result<()> {
        let (context, plan, timeout) = (self.context, self.plan, self.timeout());
        context.step("remove all faults", || {
            self.injector.enlarge_disks()?;
            self.perform(&Task::Do(Action::Node(NodeAction::Heal, Nodes::All)), timeout)
        })?;
        self.run_step(&Task::Wait(Condition::Running(Nodes::All)).into())?;
        for topic in &plan.topics {
            let producer = plan.producers.iter().find(|producer| producer.load.topic == topic.name);
            if self.injector.is_deleted(&topic.name) || producer.is_some_and(|producer| !producer.check) {
                continue;
            }
            self.run_step(&Task::Wait(Condition::InSync(Some(topic.name.clone()))).into())?;
            if let Some(producer) = producer {
                let records = producer
                    .load
                    .records_per_second
                    .map_or(RESUMED_RECORDS, |rate| rate.min(RESUMED_RECORDS));
                self.run_step(&Task::Wait(Condition::Progress(topic.name.clone(), records.into())).into())?;
            }
        }
        Ok(())
    }

    fn verify(&mut self, producer: &Producer, written: Written) -> anyhow::Result<()> {
        let (context, plan, topic) = (self.context, self.plan, &producer.load.topic);
        let (last_offsets, longest_wait) = (written.last_offsets(), written.longest_wait());
        let (mut read, mut readers, mut lagging) = (Vec::new(), 0, Ok(()));
        for consumer in plan.consumers.iter().filter(|consumer| consumer.topic == *topic) {
            let group = &consumer.group;
            let caught_up = context.step(&format!("group {group} has caught up"), || {
                self.wait(self.timeout(), |session| session.has_read(group, &last_offsets))
            });
            // Lost records also keep a group from catching up, and are the more useful finding.
            lagging = lagging.and(caught_up);
            let members = self.groups.remove(group).context("the group is not running")?.stop();
            read.extend(members.into_iter().map(|read| Read { reader: read.reader + readers, ..read }));
            readers += consumer.members;
        }
        context.verify(self.injector.cluster, written, read)?;
        lagging?;
        let Some(limit) = producer.max_latency else { return Ok(()) };
        context.step(&format!("{topic} is acknowledged within {}", humantime::format_duration(limit)), || {
            ensure!(longest_wait <= limit, "a record waited {:.2} s", longest_wait.as_secs_f64());
            Ok(())
        })
    }
}
